defmodule ExESDBGater.MessagesTest do
  use ExUnit.Case

  import Bellwether.Test.Lab
  import ExESDBGater.Messages.HealthMessages

  alias ExESDBGater.Messages
  alias ExESDBGater.Messages.{AlertMessages, HealthMessages, LoggingMessages, MetricsMessages}
  alias Phoenix.PubSub

  setup do
    variable = System.get_env("SECRET_KEY_BASE")
    System.delete_env("SECRET_KEY_BASE")

    on_exit(fn ->
      secret(nil)
      System.put_env([{"SECRET_KEY_BASE", variable}])
    end)
  end

  defp secret(text), do: Application.put_env(:ex_esdb_gater, :secret_key_base, text)

  defp say(node) do
    {:ok, _} = request(node, "POST", "/v1/messages/health/NodeHealth", ~s({"node":"db-1","status":"healthy"}))
    next()
  end

  test "validation gives each of its reasons" do
    PubSub.subscribe(pubsub(one(), name: :ex_esdb_health), "node_health")
    payload = node_health(:db, :healthy)
    message = {:node_health_updated, payload}
    broadcast_node_health("node_health", payload)
    assert {:unsecured_message, ^message} = unsecured = next()
    assert validate_secure_message(unsecured) == {:ok, message}

    System.put_env("SECRET_KEY_BASE", "one")
    broadcast_node_health("node_health", payload)
    assert {:secure_message, signature, ^message} = secure = next()
    assert validate_secure_message(secure) == {:ok, message}
    assert validate_secure_message(unsecured) == {:error, :unsecured_message_rejected}
    changed = {:node_health_updated, %{payload | status: :unhealthy}}

    for wrong <- [
          {:secure_message, signature, changed},
          {:secure_message, "short", message},
          {:secure_message, nil, message}
        ],
        do: assert(validate_secure_message(wrong) == {:error, :invalid_signature})

    for other <- [message, :other, {:tag, %{}}], do: assert(validate_secure_message(other) == {:error, :invalid_format})
    assert Messages.validate_message(:ex_esdb_events, secure) == {:error, :unknown_instance}
    secret("two")
    assert validate_secure_message(secure) == {:error, :invalid_signature}
    secret("")
    System.delete_env("SECRET_KEY_BASE")
    assert validate_secure_message(secure) == {:error, :no_secret_configured}
  end

  test "a typed message that the node has verified is valid as long as it is unchanged" do
    node = one()
    PubSub.subscribe(pubsub(node, name: :ex_esdb_health), "node_health")
    assert {tag, payload} = message = say(node)

    for text <- [nil, "not that of the mesh"] do
      secret(text)
      assert {:ok, {:node_health_updated, %{status: :healthy}}} = validate_secure_message(message)
      assert validate_secure_message({tag, %{payload | status: :unhealthy}}) == {:error, :invalid_signature}
    end
  end

  test "with secure_messages, typed messages of others arrive wrapped" do
    node = one()
    PubSub.subscribe(pubsub(node, name: :ex_esdb_health, secure_messages: true), "node_health")
    assert {:secure_message, _, {:node_health_updated, %{node: "db-1"}} = inner} = message = say(node)
    assert validate_secure_message(message) == {:ok, inner}
  end

  test "messages of a node without a secret are unsecured" do
    node = start(plan("a"), secret: false)
    PubSub.subscribe(pubsub(node, name: :ex_esdb_health), "node_health")
    message = say(node)
    assert {:ok, {:node_health_updated, _}} = validate_secure_message(message)
    secret("one")
    assert validate_secure_message(message) == {:error, :unsecured_message_rejected}
  end

  test "constructors fill in defaults, and refuse unknown options" do
    assert %{checks: %{}, disk_usage: 1.5, timestamp: %{microsecond: {_, 3}}} =
             node_health(:db, :healthy, disk_usage: 1.5)

    assert %{quorum_status: :available, unhealthy_nodes: []} = cluster_health(:healthy, 3, 3)
    assert %{rate_per_sec: 500.0, node: :db} = MetricsMessages.throughput_metric(:emit, 250, 500, node: :db)
    assert %{rate_per_sec: +0.0, node: :nonode@nohost} = MetricsMessages.throughput_metric(:emit, 250, 0)
    assert %{requires_ack: true, alert_id: <<_::16*8>>} = AlertMessages.system_alert(:error, :data, "t", "d", "s")
    assert %{requires_ack: false} = AlertMessages.system_alert(:error, :data, "t", "d", "s", requires_ack: false)
    assert %{total_logs: 3, summary_id: "summary_" <> _} = LoggingMessages.log_summary("hour", %{info: 1, error: 2})
    assert_raise ArgumentError, ~r/unknown keys \[:disk\].*:disk_usage/, fn -> node_health(:db, :healthy, disk: 1) end
  end

  test "each of nine instances has a module" do
    assert Messages.module_for_instance(:ex_esdb_health) == HealthMessages
    assert Messages.module_for_instance(:invalid) == nil
    assert length(Messages.all_modules()) == 9

    assert Messages.instance_to_module_map() ==
             Map.new(Enum.zip(Messages.supported_instances(), Messages.all_modules()))
  end
end
