defmodule ExESDB.PubSubIntegration do
  @moduledoc """
  The helpers of ExESDB. Each asks the node on this host to build a typed message, validate it and publish it.

  A helper returns the node's answer. If the node is away, or takes more than four seconds, it returns `:ok`, and the
  call waits in an outbox. Failures are logged.

  All but the helpers for the health of a store and of the cluster take the options `:topic`, to publish on another than
  the usual one, and `:node`, the node that the message is about. Without that, it is the node of the mesh.
  """

  alias Bellwether.{Catalogue, Error, HTTP, Outbox, Plain, Readiness}

  require Logger

  @type name :: atom() | String.t()
  @type details :: map() | keyword()
  @type result :: :ok | :disabled | {:error, Error.t()}

  # The largest body of a call that a node reads.
  @max_call_bytes 1024 * 1024
  # The names that Phoenix.PubSub gives to the adapters of the instances.
  @adapters Map.new(Catalogue.instances(), &{&1, Module.concat(Catalogue.pubsub(&1), "Adapter")})

  @doc "`SystemLifecycle` on `lifecycle`. `version` may be the result of `Application.spec(app, :vsn)`."
  @spec broadcast_system_lifecycle(name(), name(), String.t() | charlist() | nil, keyword()) :: result()
  def broadcast_system_lifecycle(event, system_name, version, options \\ []) do
    version = if is_list(version) or is_struct(version, Version), do: to_string(version), else: version || "unknown"
    call(:system, "system_lifecycle", [event: event, system_name: system_name, version: version], options)
  end

  @doc "`SystemConfig` on `config`. Further options: `:previous_config`, `:changed_by`."
  @spec broadcast_system_config(name(), details(), keyword()) :: result()
  def broadcast_system_config(component, changes, options \\ []),
    do: call(:system, "system_config", [component: component, changes: object(changes)], options)

  @doc "`ComponentHealth` on `component_health`."
  @spec broadcast_health_update(name(), name(), details(), keyword()) :: result()
  def broadcast_health_update(component, status, details \\ %{}, options \\ []),
    do: call(:health, "health_update", [component: component, status: status, details: object(details)], options)

  @doc "`ComponentHealth` on `STORE:health`. Option: `:node`."
  @spec broadcast_store_health(name(), name(), name(), details(), keyword()) :: result()
  def broadcast_store_health(store, component, status, details \\ %{}, options \\ []),
    do:
      call(
        :health,
        "store_health",
        [store: store, component: component, status: status, details: object(details)],
        options
      )

  @doc "`ClusterHealth` on `cluster:health`. Status and quorum follow from the two lists."
  @spec broadcast_cluster_health([name()], [name()], name(), keyword()) :: result()
  def broadcast_cluster_health(nodes, failed_nodes, event_type, options \\ []),
    do: call(:health, "cluster_health", [nodes: nodes, failed_nodes: failed_nodes, event_type: event_type], options)

  @doc "`PerformanceMetric`, or `ThroughputMetric` for `:emitter`, on the topic with the name of the component."
  @spec broadcast_metrics(name(), details(), keyword()) :: result()
  def broadcast_metrics(component, metrics, options \\ []),
    do: call(:metrics, "metrics", [component: component, metrics: object(metrics)], options)

  @doc "`SystemAlert` on the topic with the name of its type."
  @spec broadcast_alert(name(), name(), String.t(), details(), keyword()) :: result()
  def broadcast_alert(alert_type, severity, message, context \\ %{}, options \\ []),
    do:
      call(
        :alerts,
        "alert",
        [alert_type: alert_type, severity: severity, message: message, context: object(context)],
        options
      )

  @doc "`DataChange` on the topic with the name of its type."
  @spec broadcast_audit_event(name(), name(), name(), name(), details(), keyword()) :: result()
  def broadcast_audit_event(event_type, actor, resource, action, details \\ %{}, options \\ []) do
    arguments = [event_type: event_type, actor: actor, resource: resource, action: action, details: object(details)]
    call(:audit, "audit_event", arguments, options)
  end

  @doc "`ProcessLifecycle` on `process_lifecycle`."
  @spec broadcast_lifecycle_event(name(), name() | pid(), details(), keyword()) :: result()
  def broadcast_lifecycle_event(event, process_name, details \\ %{}, options \\ []),
    do:
      call(:lifecycle, "lifecycle_event", [event: event, process_name: process_name, details: object(details)], options)

  @doc "`DebugTrace` on `diagnostics`."
  @spec broadcast_diagnostic(name(), name(), details(), keyword()) :: result()
  def broadcast_diagnostic(type, component, data, options \\ []),
    do: call(:diagnostics, "diagnostic", [type: type, component: component, data: object(data)], options)

  @doc """
  Waits until each subsystem has reported `:ready` with `broadcast_system_lifecycle/4` at some living node. `"db@a"`
  asks for `db` at the node `a`. A node that is away is asked again until the time is over; the error then has the
  reason `:not_ready`, and the missing subsystems in `waiting_for`. A refusal of the node is returned at once.
  """
  @spec await_ready(name() | [name()], timeout()) :: :ok | {:error, Error.t()}
  def await_ready(names, timeout_ms \\ 60_000)
      when (is_integer(timeout_ms) and timeout_ms >= 0) or timeout_ms == :infinity,
      do: Readiness.await(if(is_list(names), do: names, else: [names]), timeout_ms)

  @doc "Switches the helpers of this application on, and the integration of its node."
  @spec enable!() :: :ok
  def enable!, do: switch(true)

  @doc """
  Switches the helpers of this application off, and the integration of its node: its reports, and the helpers of all its
  clients. If the node is away or refuses, that is logged, and only this application is switched.
  """
  @spec disable!() :: :ok
  def disable!, do: switch(false)

  @doc "Whether this application and its node are both switched on. A node that cannot be asked counts as on."
  @spec enabled?() :: boolean()
  def enabled?, do: on?() and of_node("enabled", true)

  @doc "In milliseconds: the setting of `:ex_esdb`, else the interval of the node's reports, else 30,000."
  @spec health_broadcast_interval() :: pos_integer()
  def health_broadcast_interval, do: interval(:health_broadcast_interval, 30_000)

  @doc "In milliseconds: the setting of `:ex_esdb`, else the interval of the node's reports, else 60,000."
  @spec metrics_broadcast_interval() :: pos_integer()
  def metrics_broadcast_interval, do: interval(:metrics_broadcast_interval, 60_000)

  defp object([]), do: %{}
  defp object(details), do: details

  # The node checks arguments and options, and names those that it does not know. The outbox logs what the node refuses.
  defp call(instance, helper, arguments, options) do
    with true <- on?(),
         {:ok, json} <- encode(Map.new(options ++ arguments)),
         {:ok, outbox} <- outbox(instance),
         {:ok, answer} <- Outbox.call(outbox, helper, json) do
      answer
    else
      false ->
        :disabled

      {:error, error} ->
        Error.log(error, "broadcast_#{helper} is refused")
    end
  end

  defp encode(arguments) do
    case JSON.encode!(Plain.from(arguments)) do
      json when byte_size(json) <= @max_call_bytes ->
        {:ok, json}

      json ->
        {:error, Error.new(:too_large, "its arguments have #{byte_size(json)} bytes; a node reads #{@max_call_bytes}")}
    end
  rescue
    error in ArgumentError -> {:error, Error.new(:bad_message, error.message)}
  end

  # Helpers follow the supervision tree, where the node may be named. With the outbox of their instance, they also keep
  # their order among its broadcasts.
  defp outbox(instance) do
    case Enum.find([@adapters[instance] | Map.values(@adapters)], &Process.whereis/1) do
      nil -> Bellwether.Application.outbox()
      adapter -> {:ok, adapter}
    end
  end

  defp on? do
    case Application.get_env(:ex_esdb, :pubsub_integration, true) do
      on when is_boolean(on) -> on
      other -> raise ArgumentError, ":pubsub_integration of :ex_esdb must be true or false, not #{inspect(other)}"
    end
  end

  defp switch(on) do
    Application.put_env(:ex_esdb, :pubsub_integration, on)

    with {:error, error} <- ask_node("PUT", JSON.encode!(%{enabled: on})),
         do: Logger.warning("the integration is switched in this application, but not in its node: #{error.message}")

    :ok
  end

  defp interval(key, default) do
    case Application.get_env(:ex_esdb, key) do
      nil ->
        of_node(Atom.to_string(key), default)

      ms when is_integer(ms) and ms > 0 ->
        ms

      other ->
        raise ArgumentError,
              "#{inspect(key)} of :ex_esdb must be milliseconds, such as #{default}, not #{inspect(other)}"
    end
  end

  defp of_node(key, default) do
    case ask_node("GET", "") do
      {:ok, %{^key => value}} -> value
      _ -> default
    end
  end

  defp ask_node(method, body) do
    with {:ok, outbox} <- outbox(:system),
         {:ok, address} <- Outbox.address(outbox),
         do: HTTP.once(address, {method, "/v1/integration", [], body})
  end
end
