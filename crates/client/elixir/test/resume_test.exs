defmodule Bellwether.ResumeTest do
  use ExUnit.Case, async: true

  import Bellwether.Test.Lab

  alias Bellwether.Error
  alias Bellwether.Test.Relay
  alias Phoenix.PubSub

  defp numbers(node, range), do: publish(node, for(n <- range, do: %{instance: "events", topic: "t", payload: n}))
  defp expect(range), do: for(n <- range, do: assert(next() == {:message, n}))

  defp subscribed(node, options \\ []) do
    name = pubsub(node, options)
    for topic <- ["t", "$bellwether"], do: PubSub.subscribe(name, topic)
    name
  end

  defp receiver(name) do
    {:links, links} = Process.info(Process.whereis(Module.concat(name, "Adapter")), :links)
    supervisor = Enum.find(links, &match?({:supervisor, _, _}, :proc_lib.initial_call(&1)))
    [receiver] = for {Bellwether.Receiver, pid, _, _} <- Supervisor.which_children(supervisor), do: pid
    receiver
  end

  # The next receiver starts at `from`.
  defp restart_receiver(name, from) do
    receiver = receiver(name)
    :sys.suspend(receiver)
    {:ok, {_from, seen}} = Registry.meta(name, Bellwether.Receiver)
    Registry.put_meta(name, Bellwether.Receiver, {from, seen})
    Process.exit(receiver, :kill)
  end

  # Stands in for a node that is ready, and treats one publish after the other as listed.
  defp scripted(steps) do
    {:ok, listener} = :gen_tcp.listen(0, [:binary, ip: {127, 0, 0, 1}, active: false])
    {:ok, port} = :inet.port(listener)

    spawn_link(fn ->
      for step <- steps do
        {:ok, socket} = :gen_tcp.accept(listener)
        {:ok, "GET /readyz" <> _} = :gen_tcp.recv(socket, 0)
        :gen_tcp.send(socket, "HTTP/1.1 200 OK\r\n\r\n")
        {:ok, "POST" <> _} = :gen_tcp.recv(socket, 0)
        body = ~s({"error":"the token has expired","reason":"unauthenticated"})

        case step do
          :close -> :gen_tcp.close(socket)
          :refuse -> :gen_tcp.send(socket, "HTTP/1.1 401 No\r\ncontent-length: #{byte_size(body)}\r\n\r\n#{body}")
          {:hold, test} -> send(test, :held) && :gen_tcp.recv(socket, 0)
        end
      end
    end)

    name = pubsub(%{url: "http://127.0.0.1:#{port}"}, patterns: [])
    PubSub.subscribe(name, "$bellwether")
    name
  end

  for signal <- ["TERM", "KILL"] do
    test "a subscriber gets each message once when its node is restarted after #{signal}" do
      {a, b} = two()
      PubSub.subscribe(pubsub(a), "t")
      numbers(b, 1..100)
      a = stop(a, unquote(signal))
      numbers(b, 101..200)
      join(a, b)
      numbers(b, 201..300)
      expect(1..300)
    end

    test "broadcasts wait while their node is restarted after #{signal}" do
      {a, b} = two()
      name = pubsub(a)
      PubSub.subscribe(pubsub(b), "t")
      a = stop(a, unquote(signal))
      for n <- 1..2500, do: :ok = PubSub.broadcast(name, "t", {:message, n})
      join(a, b)
      expect(1..2500)
    end
  end

  test "while nodes are restarted under load, each message arrives once and in order, or is reported as unsent" do
    {a, b} = two()
    name = pubsub(a)
    PubSub.subscribe(name, "$bellwether")
    PubSub.subscribe(pubsub(b), "t")

    publisher =
      Task.async(fn ->
        Enum.find(Stream.iterate(1, &(&1 + 1)), fn n ->
          :ok = PubSub.broadcast(name, "t", n)
          receive do: (:enough -> true), after: (2 -> false)
        end)
      end)

    assert next() == 1
    a = a |> stop("TERM") |> join(b)
    b |> stop("TERM") |> join(a)
    send(publisher.pid, :enough)
    last = Task.await(publisher, 30_000)
    PubSub.broadcast(name, "t", :end)
    {arrived, notices} = Enum.split_with([1 | until(:end)], &is_integer/1)
    unsent = Enum.sum_by(notices, fn {:bellwether_unsent, %{reason: :unknown_outcome, count: count}} -> count end)
    assert arrived == Enum.dedup(Enum.sort(arrived))
    assert length(arrived) in (last - unsent)..last
  end

  test "what was missed beyond the backlog is a notice with its number, in its place" do
    node = one("[instances.events]\nbacklog_messages = 100")
    relay = Relay.start(node)
    name = subscribed(relay)
    numbers(node, 1..10)
    expect(1..10)
    Relay.set(relay, :cut)
    numbers(node, 11..1000)
    Relay.set(relay, :open)
    assert {:bellwether_missed, %{pubsub: ^name, cause: :backlog_overrun, count: count}} = next()
    expect((11 + count)..1000)
  end

  test "a node that is killed is a notice, but only for those who ask for notices" do
    {a, b} = two()
    name = subscribed(b)
    test = self()

    spawn_link(fn ->
      PubSub.subscribe(name, "*") && send(test, :subscribed) && send(test, {:other, until({:message, 2})})
    end)

    assert next() == :subscribed
    numbers(a, [1])
    expect([1])
    a |> stop("KILL") |> join(b) |> numbers([2])
    assert next() == {:bellwether_missed, %{pubsub: name, cause: :node_lost, count: :unknown}}
    assert_receive {:other, [{:message, 1}]}
  end

  test "an application that starts before its node gets what was published since" do
    b = start(plan("b"))
    numbers(b, [0])
    published = DateTime.utc_now(:millisecond)
    eventually(fn -> DateTime.diff(DateTime.utc_now(), published, :millisecond) > 20 end)
    a = plan("a")
    subscribed(a)
    started = DateTime.utc_now(:millisecond)
    eventually(fn -> DateTime.diff(DateTime.utc_now(), started, :millisecond) > 20 end)
    numbers(b, 1..10)
    join(a, b)
    numbers(b, 11..20)
    expect(1..20)
  end

  test "a process that has asked for it is told of a lost node, and of the loss of its own" do
    {a, b} = two()
    name = subscribed(a)
    eventually(fn -> match?(%{joined: true, unreached: []}, Bellwether.PubSub.reach(name)) end)
    PubSub.unsubscribe(name, "$bellwether")
    PubSub.subscribe(name, "$bellwether:reach")
    stop(b, "KILL")
    assert next() == {:bellwether_reach, %{pubsub: name, joined: true, unreached: ["b"], unreached_zones: []}}
    stop(a, "KILL")
    assert {:bellwether_reach, %{joined: false}} = next()
  end

  test "a receiver that crashes continues where it was" do
    node = one()
    name = subscribed(node)
    numbers(node, 1..10)
    expect(1..10)
    receiver = receiver(name)
    :sys.suspend(receiver)
    numbers(node, 11..20)
    Process.exit(receiver, :kill)
    expect(11..20)
  end

  test "messages that a resume repeats are left out" do
    node = one()
    name = subscribed(node)
    numbers(node, 1..10)
    expect(1..10)
    restart_receiver(name, "earliest")
    numbers(node, 11..20)
    expect(11..20)
  end

  test "a resume token that the node refuses is a notice" do
    node = one()
    name = subscribed(node)
    numbers(node, [1])
    expect([1])
    restart_receiver(name, "id:!")
    assert next() == {:bellwether_missed, %{pubsub: name, cause: :cannot_resume, count: :unknown}}
    numbers(node, [2])
    expect([2])
  end

  test "a subscription that the node ends for its full buffer is resumed without a loss" do
    node = one("[instances.events]\noverflow = \"disconnect\"\nqueue_messages = 100")
    receiver = receiver(subscribed(node))
    :sys.suspend(receiver)
    numbers(node, 1..10_000)
    :sys.resume(receiver)
    expect(1..10_000)
  end

  test "broadcasts that have waited for a node without seeds arrive once its peers have found it again" do
    a = start(plan("a"), listen: free_address())
    b = join(plan("b"), a)
    name = pubsub(a)
    PubSub.subscribe(pubsub(b), "t")
    a = stop(a, "TERM")
    for n <- 1..100, do: :ok = PubSub.broadcast(name, "t", {:message, n})
    start(a, listen: a.gossip)
    expect(1..100)
  end

  test "a broadcast whose answer is lost is published once" do
    node = one()
    relay = Relay.start(node)
    name = pubsub(relay, patterns: [])
    PubSub.subscribe(name, "$bellwether")
    subscribed(node)
    Relay.set(relay, :lose_answer)
    for n <- 1..50, do: PubSub.broadcast(name, "t", {:message, n})
    expect(1..50)
    PubSub.broadcast(name, "t", :end)
    assert next() == :end
    assert Relay.mode(relay) == :open
  end

  test "a broadcast whose answer is lost may be published, even if its repetition is refused" do
    name = scripted([:close, :refuse])
    PubSub.broadcast(name, "t", 1)
    assert next() == {:bellwether_unsent, %{pubsub: name, topic: "t", reason: :unknown_outcome, count: 1}}
  end

  test "an application that stops before the answer tells what may be published from what is not" do
    name = scripted([{:hold, self()}])
    PubSub.broadcast(name, "sent", 1)
    assert next() == :held
    PubSub.broadcast(name, "waiting", 2)
    GenServer.stop(Module.concat(name, "Adapter"))
    assert_receive {:bellwether_unsent, %{topic: "waiting", reason: :not_running, count: 1}}
    assert {:bellwether_unsent, %{topic: "sent", reason: :unknown_outcome, count: 1}} = next()
  end

  test "a full outbox makes callers wait while the node is there, and refuses them while it is away" do
    node = one()
    relay = Relay.start(node)
    name = pubsub(relay, max_outbox: 3)
    subscribed(node)
    for n <- 1..200, do: :ok = PubSub.broadcast(name, "t", {:message, n})
    expect(1..200)

    Relay.set(relay, :cut)
    away = pubsub(relay, max_outbox: 3)
    for n <- 1..3, do: :ok = PubSub.broadcast(away, "t", {:message, n})
    assert {:error, %Error{reason: :outbox_full, message: "3 messages with " <> _}} = PubSub.broadcast(away, "t", 4)
    Relay.set(relay, :open)
    expect(1..3)
  end

  test "an application that stops sends the rest of its outbox" do
    node = one()
    name = pubsub(node)
    subscribed(node)
    outbox = Module.concat(name, "Adapter")
    %{courier: courier} = :sys.get_state(outbox)
    :erlang.suspend_process(courier)
    for n <- 1..100, do: PubSub.broadcast(name, "t", {:message, n})
    stopping = Task.async(fn -> GenServer.stop(outbox) end)
    eventually(fn -> match?({_, {_, :flush, _}}, Process.info(Process.whereis(outbox), :current_function)) end)
    :erlang.resume_process(courier)
    Task.await(stopping, 30_000)
    expect(1..100)
  end

  test "an application that stops while its node is away reports the rest of its outbox" do
    name = pubsub(plan("a"))
    PubSub.subscribe(name, "$bellwether")
    for n <- 1..7, do: PubSub.broadcast(name, "t", n)
    GenServer.stop(Module.concat(name, "Adapter"))
    assert next() == {:bellwether_unsent, %{pubsub: name, topic: "t", reason: :not_running, count: 7}}
  end
end
