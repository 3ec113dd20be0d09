defmodule Bellwether.ReadinessTest do
  use ExUnit.Case

  import Bellwether.Test.Lab
  import ExESDB.PubSubIntegration

  alias Bellwether.Error
  alias Bellwether.Test.Host
  alias Phoenix.PubSub

  defp report(node, event, name) do
    body = JSON.encode!(%{event: event, system_name: name, version: "1"})
    {:ok, _} = request(node, "POST", "/v1/broadcast/system_lifecycle", body)
  end

  # Returns once the task waits for an answer or for its next attempt.
  defp waiting(names) do
    task = Task.async(fn -> await_ready(names, :infinity) end)
    eventually(fn -> Process.info(task.pid, :status) == {:status, :waiting} end)
    task
  end

  test "the wait ends when all subsystems are ready, at any node" do
    {a, b} = two()
    pubsub(a, name: :ex_esdb_system)
    task = waiting([:db, "cache & más", MyApp.Repo])
    for name <- [:db, MyApp.Repo], do: :ok = broadcast_system_lifecycle(:ready, name, "1.0")
    report(b, :ready, "cache & más")
    assert Task.await(task, :infinity) == :ok
    assert await_ready(["db@a", "cache & más@b"]) == :ok
    assert await_ready(:db, 0) == :ok
    assert await_ready([], 0) == :ok
    assert {:error, %Error{waiting_for: ["db@b"]}} = await_ready(["db@b"], 0)
  end

  test "the error names the subsystems that are not ready" do
    PubSub.subscribe(pubsub(one(), name: :ex_esdb_system), "lifecycle")

    for {event, name} <- [ready: :db, started: :cache, ready: :mailer, failed: :mailer] do
      :ok = broadcast_system_lifecycle(event, name, "1.0")
      assert {_, %{event: ^event, system_name: ^name}} = next()
    end

    :ok = await_ready([:db])
    eventually(fn -> await_ready([:mailer], 0) != :ok end)
    assert {:error, %Error{reason: :not_ready} = error} = await_ready([:cache, :db, :mailer, :search], 50)
    assert error.waiting_for == ~w(cache mailer search)
    assert error.message == "not ready after 50 ms: cache, mailer, search"

    for name <- ["a,b", "", nil, 1, <<255>>], do: assert({:error, %Error{reason: :bad_name}} = await_ready([:db, name]))
  end

  test "the wait outlasts a node that is away or restarts" do
    node = plan("a")
    pubsub(node, patterns: [])
    assert {:error, %Error{reason: :not_ready, waiting_for: ["db"], message: message}} = await_ready([:db], 50)
    assert message =~ "db; no connection to the node"

    task = waiting([:db])
    node = node |> start() |> stop("TERM") |> start() |> stop("KILL") |> start()
    assert Task.yield(task, 0) == nil
    report(node, :ready, :db)
    assert Task.await(task, :infinity) == :ok
  end

  test "the wait ends although the node hangs" do
    node = one()
    pubsub(node, patterns: [])
    Port.command(node.port, "STOP\n")
    eventually(fn -> elem(await_ready([:db], 0), 1).message =~ "it does not answer" end)
  end

  test "a refusal is returned at once" do
    node = guarded()
    pubsub(%{url: http(node)}, token: token(node, "web", "events:*"))
    assert {:error, %Error{reason: :denied, waiting_for: ["db"]}} = await_ready([:db], :infinity)
  end

  test "the wait needs no adapter" do
    node = one()
    report(node, :ready, :db)

    source = """
    System.put_env("BELLWETHER_NODE", "somewhere")
    {:error, %{reason: :bad_configuration}} = ExESDB.PubSubIntegration.await_ready([:db])
    System.put_env("BELLWETHER_NODE", url)
    ExESDB.PubSubIntegration.await_ready([:db])
    """

    assert Host.run(Host.start(), source, url: node.url) == :ok
  end
end
