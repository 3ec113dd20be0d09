defmodule ExESDBGater.MessageHelpers do
  @moduledoc "Fills in the fields of typed messages that their publishers do not give."

  @doc "The time in UTC, in milliseconds."
  @spec current_timestamp() :: DateTime.t()
  def current_timestamp, do: DateTime.utc_now(:millisecond)

  @doc "The option `:node`, or the name of this VM."
  @spec get_node(keyword()) :: node()
  def get_node(options \\ []), do: Keyword.get(options, :node, node())

  @doc "The option `:originating_node`, or the name of this VM."
  @spec get_originating_node(keyword()) :: node()
  def get_originating_node(options \\ []), do: Keyword.get(options, :originating_node, node())

  @doc "The option `:reporting_node`, or the name of this VM."
  @spec get_reporting_node(keyword()) :: node()
  def get_reporting_node(options \\ []), do: Keyword.get(options, :reporting_node, node())

  @doc false
  @spec build(module(), keyword(), keyword(), filled :: [atom()]) :: struct()
  def build(module, arguments, options, filled) do
    Keyword.validate!(options, Map.keys(module.__struct__()) -- [:__struct__, :__signature__ | Keyword.keys(arguments)])
    message = struct!(module, arguments ++ options)
    now = current_timestamp()

    Enum.reduce(filled, message, fn field, message ->
      Map.update!(message, field, &if(&1 == nil, do: fill(field, message, now), else: &1))
    end)
  end

  defp fill(field, _message, now) when field in [:timestamp, :ack_timestamp, :first_seen, :last_seen], do: now
  defp fill(field, _message, _now) when field in [:node, :originating_node], do: node()
  defp fill(:pid, _message, _now), do: self()
  defp fill(:nodes_reporting, _message, _now), do: [node()]
  defp fill(:rate_per_sec, %{count: count, duration_ms: ms}, _now), do: if(ms > 0, do: count * 1000 / ms, else: 0.0)
  defp fill(:total_nodes, message, _now), do: length(message.active_nodes)
  defp fill(:total_logs, message, _now), do: Enum.sum(Map.values(message.log_counts))
  defp fill(:requires_ack, message, _now), do: message.severity in [:error, :critical]
  defp fill(:alert_id, _message, _now), do: id()

  defp fill(field, _message, _now)
       when field in ~w(analysis_id error_id filter_id log_id rotation_id snapshot_id summary_id trace_id)a,
       do: String.replace_suffix(Atom.to_string(field), "id", id())

  defp id, do: Base.encode16(:crypto.strong_rand_bytes(8), case: :lower)
end
