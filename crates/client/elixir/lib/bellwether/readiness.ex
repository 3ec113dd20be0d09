defmodule Bellwether.Readiness do
  @moduledoc false
  # Waits for subsystems, in the process of the caller, with as many requests as that takes.

  alias Bellwether.{Address, Error, HTTP, PubSub}

  # Of one request. A node allows 30 s, but proxies often end a silent request sooner.
  @max_wait_ms 20_000
  # To connect, and for the answer after the wait.
  @answer_ms 2000
  @pause_ms 20..500

  @spec await([atom() | String.t()], timeout()) :: :ok | {:error, Error.t()}
  def await([], _timeout_ms), do: :ok

  def await(names, timeout_ms) do
    with {:ok, names} <- check(names) do
      deadline = if timeout_ms == :infinity, do: :infinity, else: now() + timeout_ms

      attempt(%{
        names: names,
        waiting_for: names,
        timeout_ms: timeout_ms,
        deadline: deadline,
        address: nil,
        pause_ms: @pause_ms.first
      })
    end
  end

  defp check(names) do
    texts = for name <- names, do: if(is_atom(name) and name != nil, do: Atom.to_string(name), else: name)

    case Enum.reject(texts, &(is_binary(&1) and &1 != "" and String.valid?(&1) and not String.contains?(&1, ","))) do
      [] ->
        {:ok, Enum.uniq(texts)}

      [name | _] ->
        words = ~s(a subsystem is an atom or a string without commas, such as :db or "db@a", not #{inspect(name)})
        {:error, Error.new(:bad_name, words)}
    end
  end

  # An adapter may start or restart during the wait.
  defp attempt(state) do
    case PubSub.address(:system) || state.address do
      nil -> with {:ok, address} <- Address.configured(), do: attempt(state, address)
      address -> attempt(%{state | address: address}, address)
    end
  end

  defp attempt(state, address) do
    case ask(address, state.names, left(state, @max_wait_ms)) do
      :ready -> :ok
      {:waiting_for, names} -> retry(%{state | waiting_for: names, pause_ms: @pause_ms.first}, "")
      {:away, error} -> retry(state, "; #{error.message}")
      {:error, error} -> {:error, %{error | waiting_for: state.waiting_for}}
    end
  end

  defp retry(state, cause) do
    case left(state, state.pause_ms) do
      0 ->
        words = "not ready after #{state.timeout_ms} ms: #{Enum.join(state.waiting_for, ", ")}#{cause}"
        {:error, %Error{reason: :not_ready, message: words, waiting_for: state.waiting_for}}

      ms ->
        Process.sleep(ms)
        attempt(%{state | pause_ms: min(2 * state.pause_ms, @pause_ms.last)})
    end
  end

  defp ask(address, names, wait_ms) do
    query = [names: Enum.join(names, ",")] ++ if(wait_ms > 0, do: [wait: "#{wait_ms}ms"], else: [])
    request = {"GET", "/v1/subsystems?" <> URI.encode_query(query, :rfc3986), [], ""}

    with {:ok, socket} <- HTTP.connect(address, @answer_ms),
         answer = HTTP.request(socket, address, request, wait_ms + @answer_ms),
         :ok <- :gen_tcp.close(socket),
         {:ok, status, body} <- answer do
      case {status, JSON.decode(body)} do
        {200, {:ok, %{"ready" => true}}} -> :ready
        {200, {:ok, %{"ready" => false, "waiting_for" => names}}} when is_list(names) -> {:waiting_for, names}
        _ when status == 429 or status >= 500 -> {:away, Error.from_response(status, body)}
        _ -> {:error, Error.from_response(status, body)}
      end
    else
      {:error, error} -> {:away, error}
    end
  end

  defp left(%{deadline: :infinity}, max_ms), do: max_ms
  defp left(%{deadline: deadline}, max_ms), do: (deadline - now()) |> max(0) |> min(max_ms)

  defp now, do: System.monotonic_time(:millisecond)
end
