defmodule Bellwether.Error do
  @moduledoc """
  Why a message was not published, or a wait has failed. Programs match on `reason`; `message` says what was wrong, and
  what to do. `waiting_for` has the subsystems that `ExESDB.PubSubIntegration.await_ready/2` has not seen ready.
  """

  require Logger

  defexception [:reason, :message, waiting_for: []]

  @type t :: %__MODULE__{reason: atom(), message: String.t(), waiting_for: [String.t()]}

  # Listed, because no atom is made from the text of an answer. Any other code becomes `:refused`.
  @reasons Map.new(
             ~w(bad_field bad_host bad_json bad_pattern bad_token bad_topic denied disk_full excluded invalid_fields
                invalid_node_fields invalid_payload invalid_timestamp limit_exceeded missing_fields no_room not_stored
                reserved_topic spool_full stopping storage_failed too_large too_many_connections too_many_patterns
                unauthenticated unknown_outcome unknown_words)a,
             &{Atom.to_string(&1), &1}
           )

  @doc false
  @spec new(atom(), String.t()) :: t()
  def new(reason, message), do: %__MODULE__{reason: reason, message: message}

  # A handler of the log may broadcast in the process that logs, and be refused as well. That must not go on for ever.
  @doc false
  @spec log(t(), String.t()) :: {:error, t()}
  def log(error, what) do
    if Process.put({__MODULE__, :is_logging}, true) == nil do
      Logger.warning("#{what}: #{error.message}")
      Process.delete({__MODULE__, :is_logging})
    end

    {:error, error}
  end

  @doc false
  @spec from_node(map()) :: t()
  def from_node(%{"reason" => code, "error" => message}) when is_binary(code) and is_binary(message) do
    case @reasons do
      %{^code => reason} -> new(reason, message)
      _ -> new(:refused, "#{message} (#{code})")
    end
  end

  @doc false
  @spec from_response(pos_integer(), binary()) :: t()
  def from_response(status, body) do
    case JSON.decode(body) do
      {:ok, %{"reason" => code, "error" => message} = error} when is_binary(code) and is_binary(message) ->
        from_node(error)

      _ ->
        new(:bad_answer, "the answer has status #{status}, and is not that of a node: check the address")
    end
  end
end
