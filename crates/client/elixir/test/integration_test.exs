defmodule ExESDB.PubSubIntegrationTest do
  use ExUnit.Case

  import Bellwether.Test.Lab
  import ExESDB.PubSubIntegration
  import ExUnit.CaptureLog

  alias Bellwether.Error
  alias Bellwether.Test.{Host, Relay}
  alias Phoenix.PubSub

  setup do
    on_exit(fn -> for {key, _} <- Application.get_all_env(:ex_esdb), do: Application.delete_env(:ex_esdb, key) end)
  end

  defp alerts(node) do
    PubSub.subscribe(pubsub(node, name: :ex_esdb_alerts), "*")
    node
  end

  test "what is wrong with a call is returned and logged" do
    alerts(one())
    {result, log} = with_log(fn -> broadcast_health_update(:store, :odd) end)
    assert {:error, %Error{reason: :unknown_words, message: message}} = result
    assert message =~ "`status` must be one of healthy, degraded"
    assert log =~ message

    assert {:error, %Error{message: "alert has no argument `topik`" <> _}} =
             broadcast_alert(:a, :info, "m", [], topik: "t")

    assert {:error, %Error{reason: :too_large}} = broadcast_alert(:a, :info, :binary.copy("a", 1024 * 1024))
    deep = Enum.reduce(1..100, 0, fn _, inner -> %{a: inner} end)
    assert {:error, %Error{reason: :bad_message}} = broadcast_alert(:a, :info, "m", deep)
    assert broadcast_alert(:a, :info, "valid", [], node: :db) == :ok
    assert {:system_alert, %{message: "valid", node: :db}} = next()
  end

  test "calls wait in their order while the node is away" do
    {a, b} = two()
    pubsub(a, name: :ex_esdb_alerts)
    PubSub.subscribe(pubsub(b, instance: :alerts), "*")
    a = stop(a, "KILL")
    assert broadcast_alert(:a, :info, "first") == :ok
    PubSub.broadcast(:ex_esdb_alerts, "a", :second)
    assert broadcast_alert(:a, :info, "third") == :ok
    join(a, b)

    assert [{:system_alert, %{message: "first"}}, :second, {:system_alert, %{message: "third"}}] = [
             next(),
             next(),
             next()
           ]
  end

  test "a call whose answer is lost is not repeated" do
    node = one()
    relay = Relay.start(node)
    pubsub(relay, name: :ex_esdb_system, patterns: [])
    PubSub.subscribe(pubsub(node, instance: :system), "*")
    Relay.set(relay, :lose_answer)
    assert {:error, %Error{reason: :unknown_outcome}} = broadcast_system_lifecycle(:started, :shop, nil)
    assert broadcast_system_lifecycle(:stopped, :shop, "1") == :ok
    assert [{_, %{event: :started, version: "unknown"}}, {_, %{event: :stopped}}] = [next(), next()]
  end

  test "a call that takes long returns, is published later, and leaves no message with its caller" do
    alerts(one())
    %{courier: courier} = :sys.get_state(Module.concat(:ex_esdb_alerts, "Adapter"))
    :erlang.suspend_process(courier)
    assert broadcast_alert(:a, :info, "late") == :ok
    :erlang.resume_process(courier)
    assert broadcast_alert(:a, :info, "next") == :ok
    assert [{:system_alert, %{message: "late"}}, {:system_alert, %{message: "next"}}] = [next(), next()]
  end

  defmodule Handler do
    def log(_event, %{config: %{test: test}}) do
      if self() == test, do: send(test, PubSub.broadcast(:ex_esdb_logging, "log_entry", &File.cwd/0))
    end
  end

  test "a handler of the log whose broadcast is refused does not loop" do
    pubsub(one(), name: :ex_esdb_logging)
    :ok = :logger.add_handler(:broadcasting, Handler, %{config: %{test: self()}})
    on_exit(fn -> :logger.remove_handler(:broadcasting) end)
    assert {:error, _} = PubSub.broadcast(:ex_esdb_logging, "log_entry", &File.cwd/0)
    assert_received {:error, %Error{reason: :bad_message}}
    refute_received _
  end

  test "a log entry that a filter excludes is not reported as unsent" do
    node = one()
    command(node, ~w(say logging LogFilter {"filter_type":"level","filter_value":"debug","action":"exclude"}))
    eventually(fn -> match?({:ok, [_]}, request(node, "GET", "/v1/log_filters")) end)
    name = pubsub(node, instance: :logging)
    PubSub.subscribe(name, "$bellwether")
    PubSub.subscribe(pubsub(node, instance: :logging), "log_entry")
    for level <- [:debug, :error], do: PubSub.broadcast(name, "log_entry", {:log_entry, %{level: level}})
    assert next() == {:log_entry, %{level: :error}}
    GenServer.stop(Module.concat(name, "Adapter"))
    refute_received _
  end

  test "the switch is that of the application and of its node, and holds over a restart of the node" do
    node = alerts(one())
    assert enabled?()
    assert disable!() == :ok
    assert {:ok, %{"enabled" => false}} = request(node, "GET", "/v1/integration")
    node = node |> stop("TERM") |> start()
    refute enabled?()
    assert broadcast_alert(:a, :info, "off") == :disabled

    assert enable!() == :ok
    command(node, ~w(integration disable))
    refute enabled?()
    assert broadcast_alert(:a, :info, "off at the node") == :disabled
    enable!()
    assert broadcast_alert(:a, :info, "on") == :ok
    assert {:system_alert, %{message: "on"}} = next()

    stop(node, "KILL")
    assert capture_log(&disable!/0) =~ "switched in this application, but not in its node"
    refute enabled?()
  end

  test "an interval is that of the configuration, else that of the node" do
    node = alerts(one("[integration]\nhealth_broadcast_interval_ms = 1234\nmetrics_broadcast_interval_ms = 5678"))
    assert {health_broadcast_interval(), metrics_broadcast_interval()} == {1234, 5678}
    Application.put_env(:ex_esdb, :health_broadcast_interval, 100)
    stop(node, "KILL")
    assert {health_broadcast_interval(), metrics_broadcast_interval()} == {100, 60_000}
    Application.put_env(:ex_esdb, :health_broadcast_interval, "30s")
    assert_raise ArgumentError, ~r/must be milliseconds, such as 30000, not "30s"/, &health_broadcast_interval/0
  end

  test "the reports of a node arrive as typed messages" do
    node = one("[integration]\nhealth_broadcast_interval_ms = 100\n[reporters]")
    PubSub.subscribe(pubsub(node, name: :ex_esdb_health), "node_health")
    assert_receive {:node_health_updated, %ExESDBGater.Messages.HealthMessages.NodeHealth{node: :a}}
  end

  test "helpers need no adapter" do
    node = alerts(one())

    source = """
    System.put_env("BELLWETHER_NODE", "somewhere")
    {:error, %{reason: :bad_configuration}} = ExESDB.PubSubIntegration.broadcast_alert(:a, :info, "lost")
    System.put_env("BELLWETHER_NODE", url)
    ExESDB.PubSubIntegration.broadcast_alert(:a, :info, "alone")
    """

    assert Host.run(Host.start(), source, url: node.url) == :ok
    assert {:system_alert, %{message: "alone"}} = next()
  end
end
