defmodule Bellwether.DocumentsTest do
  # The calls and messages of ExESDB's documentation, under their names there. The publishers run in a second VM at
  # node b, the subscribers in this one at node a.
  use ExUnit.Case

  import Bellwether.Test.Lab

  alias Bellwether.Test.Host
  alias ExESDBGater.Messages
  alias ExESDBGater.Messages.{AlertMessages, HealthMessages, MetricsMessages, SystemMessages}
  alias Phoenix.PubSub

  @tree """
  Application.put_env(:ex_esdb_gater, :secret_key_base, "shared by both applications")

  for(instance <- Bellwether.Catalogue.instances(), name = Bellwether.Catalogue.pubsub(instance),
    do: Supervisor.child_spec({Phoenix.PubSub, name: name, adapter: Bellwether.PubSub, node: url}, id: name))
  |> Supervisor.start_link(strategy: :one_for_one)
  """

  test "publishers and subscribers of the documentation work in two VMs, also after restarts of both nodes" do
    Application.put_env(:ex_esdb_gater, :secret_key_base, "shared by both applications")
    on_exit(fn -> Application.delete_env(:ex_esdb_gater, :secret_key_base) end)
    {a, b} = two()
    for name <- [:ex_esdb_events | Messages.supported_instances()], do: pubsub(a, name: name)
    host = Host.start()
    assert {:ok, _} = Host.run(host, @tree, url: b.url)

    for {name, topics} <- [
          ex_esdb_system: ~w(lifecycle config store_metrics:main),
          ex_esdb_health: ~w(cluster_health subscription_health:*),
          ex_esdb_metrics: ~w(performance subscription_metrics:*),
          ex_esdb_alerts: ~w(system_alerts:critical),
          ex_esdb_audit: ~w(audit_trail:*),
          ex_esdb_security: ~w(security_events:*),
          ex_esdb_lifecycle: ~w(process_lifecycle:*),
          ex_esdb_diagnostics: ~w(diagnostics:performance_trace)
        ],
        topic <- topics,
        do: :ok = PubSub.subscribe(name, topic)

    exercise(host, b)
    a = a |> stop("KILL") |> join(b)
    exercise(host, b)
    b = b |> stop("TERM") |> join(a)
    exercise(host, b)
  end

  # Each call is answered by exactly one message, so one too many fails the next step.
  defp exercise(host, node) do
    version = to_string(Application.spec(:bellwether, :vsn))
    helper = fn call -> assert(Host.run(host, "ExESDB.PubSubIntegration." <> call) == :ok) && next() end
    broadcast = fn arguments -> assert(Host.run(host, "Phoenix.PubSub.broadcast(#{arguments})") == :ok) && next() end

    assert {:system_lifecycle_event,
            %SystemMessages.SystemLifecycle{event: :started, system_name: :ex_esdb, version: ^version}} =
             helper.("broadcast_system_lifecycle(:started, :ex_esdb, Application.spec(:bellwether, :vsn))")

    assert {:system_config_changed, %{component: :store, changes: %{enabled: true}, changed_by: "system"}} =
             helper.(~s|broadcast_system_config(:store, %{enabled: true}, topic: "config")|)

    assert {:component_health_updated, %{component: :store_worker, status: :healthy, details: %{store_id: "main"}}} =
             helper.(~s|broadcast_health_update(:store_worker, :healthy, %{store_id: "main"})|)

    assert {:component_health_updated, %{status: :degraded, details: %{store_id: "main"}}} =
             helper.("broadcast_store_health(:main, :emitter, :degraded)")

    assert {:cluster_health_updated,
            %HealthMessages.ClusterHealth{status: :degraded, total_nodes: 3, unhealthy_nodes: [:n3]}} =
             helper.("broadcast_cluster_health([:n1, :n2], [:n3], :node_down)")

    assert {:performance_metric,
            %MetricsMessages.PerformanceMetric{value: 12, component: :persistence, unit: "operations"}} =
             helper.("broadcast_metrics(:persistence, %{operations_count: 12, duration_ms: 5})")

    assert {:system_alert, %AlertMessages.SystemAlert{alert_type: :store_failure, severity: :critical} = alert} =
             helper.(~s|broadcast_alert(:store_failure, :critical, "no disk", %{reason: {:error, :enospc}})|)

    assert {alert.message, alert.context} == {"no disk", %{reason: ["error", "enospc"]}}

    assert {:data_change, %{user_id: "eve", action: :delete}} =
             helper.(~s|broadcast_audit_event(:removal, "eve", "s1", :delete)|)

    assert {:process_lifecycle_event, %{event: :crashed, name: :worker}} =
             helper.("broadcast_lifecycle_event(:crashed, :worker)")

    assert {:debug_trace, %{operation: "slow", trace_data: %{ms: 9}}} =
             helper.("broadcast_diagnostic(:slow, :store, ms: 9)")

    assert broadcast.(~s|:ex_esdb_health, "store_health:main", {:subscription_health, %{event_type: :up}}|) ==
             {:subscription_health, %{event_type: :up}}

    assert broadcast.(~s|:ex_esdb_system, "store_metrics:main", {:store_metrics, [1]}|) == {:store_metrics, [1]}
    assert broadcast.(~s|:ex_esdb_metrics, "subscription_metrics:main:users", %{result: :ok}|) == %{result: :ok}
    assert broadcast.(~s|:ex_esdb_security, "security_events:authentication", :failure|) == :failure

    # The signature holds although this VM has neither the atom nor the pid.
    assert Host.run(host, """
           alias ExESDBGater.Messages.HealthMessages
           payload = HealthMessages.node_health(:only_the_other_vm@host, :healthy, details: %{pid: self()})
           HealthMessages.broadcast_node_health("node_health", payload)
           """) == :ok

    assert {:secure_message, _signature, {:node_health_updated, payload}} = message = next()
    assert payload.node == "only_the_other_vm@host"
    assert Messages.validate_message(:ex_esdb_health, message) == {:ok, {:node_health_updated, payload}}

    command(node, ~w(say health NodeHealth {"node":"db-1","status":"healthy"}))

    assert {:ok, {:node_health_updated, %{node: "db-1", status: :healthy}}} =
             HealthMessages.validate_secure_message(next())
  end
end
