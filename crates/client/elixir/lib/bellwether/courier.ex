defmodule Bellwether.Courier do
  @moduledoc false
  # The process that takes the items of an outbox to the node, and repeats a request until its outcome is known. It
  # never publishes a message twice: where the node cannot tell, the message fails with `:unknown_outcome`.
  #
  # It reports to the outbox with `{courier, report}`.

  alias Bellwether.{Address, Error, HTTP, Outbox}

  @pause_ms 20..500
  # A node closes a connection that is idle for 75 s, which must not happen under a request.
  @idle_ms 30_000
  # For a node that starts or stops. One that finds no peers is never ready, but serves its own clients.
  @ready_within_ms 3000
  # Nothing was published, and the same request may succeed later.
  @passing [:stopping, :no_room, :limit_exceeded, :too_many_connections]

  @type answer :: :ok | :disabled | {:error, Error.t()}
  @type report ::
          :connected | :sending | {:away, Error.t()} | {:done, answer(), failures :: [{Outbox.item(), Error.t()}]}

  @spec start_link(Address.t()) :: pid()
  def start_link(address) do
    state = %{outbox: self(), address: address, socket: nil, unready_since: nil, pause_ms: @pause_ms.first}
    :proc_lib.spawn_link(fn -> run(state) end)
  end

  @doc "Hands over one call, or a batch of messages. The next items must wait for the report `:done`."
  @spec carry(pid(), [Outbox.item(), ...]) :: :ok
  def carry(courier, items) do
    send(courier, {:carry, items})
    :ok
  end

  defp run(state) do
    receive do
      {:carry, [{:call, _, _, _} = call]} ->
        state |> call(call) |> run()

      # A node recognises a key of this form, and asks its peers for it only if `first_attempt` is given.
      {:carry, items} ->
        key = Base.encode16(:crypto.strong_rand_bytes(8), case: :lower) <> "/1"
        state |> publish(%{items: items, key: key, unanswered_since: nil, failures: []}) |> run()
    after
      if(state.socket, do: @idle_ms, else: :infinity) -> state |> close() |> run()
    end
  end

  defp call(state, {:call, helper, json, _caller} = call) do
    state = connect(state)
    send(state.outbox, {self(), :sending})

    case HTTP.request(state.socket, state.address, {"POST", "/v1/broadcast/" <> helper, [], json}) do
      {:ok, status, body} ->
        case JSON.decode(body) do
          {:ok, %{"id" => _}} when status == 200 -> done(state, :ok, [])
          {:ok, %{"disabled" => true}} -> done(state, :disabled, [])
          _ -> on_refusal(state, call, Error.from_response(status, body))
        end

      {:error, %Error{reason: :no_token} = error} ->
        state |> pause(error) |> call(call)

      # Not repeated: the route of a helper takes no `first_attempt`, so a node that has restarted could publish it twice.
      {:error, error} ->
        words = "the message may or may not be published: #{error.message}"
        on_refusal(state, call, Error.new(:unknown_outcome, words))
    end
  end

  defp on_refusal(state, call, error) when error.reason in @passing, do: state |> pause(error) |> call(call)
  defp on_refusal(state, call, error), do: done(close(state), {:error, error}, [{call, error}])

  # The key of a message is that of the batch and the number of its line, so finished items stay as empty lines.
  defp publish(state, batch) do
    state = connect(state)
    send(state.outbox, {self(), :sending})
    sent_at = now()
    query = if batch.unanswered_since, do: "?first_attempt=#{sent_at - batch.unanswered_since}ms", else: ""
    headers = [{"content-type", "application/x-ndjson"}, {"idempotency-key", ~s("#{batch.key}")}]
    lines = for item <- batch.items, do: if(item, do: [elem(item, 2), ?\n], else: ?\n)

    with {:ok, status, body} <-
           HTTP.request(state.socket, state.address, {"POST", "/v1/publish" <> query, headers, lines}),
         {:ok, errors} <- errors(status, body, batch) do
      settle(if(status == 200, do: state, else: close(state)), batch, errors)
    else
      {:error, %Error{reason: :no_token} = error} ->
        state |> pause(error) |> publish(batch)

      {:error, error} ->
        state |> pause(error) |> publish(%{batch | unanswered_since: batch.unanswered_since || sent_at})
    end
  end

  # The errors by the numbers of their lines.
  defp errors(200, body, _batch) do
    lines = :binary.split(body, "\n", [:global, :trim_all])

    case JSON.decode(List.last(lines, "")) do
      {:ok, %{"done" => %{"failed" => 0}}} ->
        {:ok, %{}}

      {:ok, %{"done" => _}} ->
        {:ok,
         for(
           line <- lines,
           {:ok, %{"line" => number} = error} <- [JSON.decode(line)],
           into: %{},
           do: {number, Error.from_node(error)}
         )}

      _ ->
        {:error, Error.new(:unreachable, "the node has not answered all messages")}
    end
  end

  defp errors(status, body, batch) do
    error = Error.from_response(status, body)

    # That a repetition is refused, such as for an expired token, says nothing about the attempt without an answer.
    error =
      if batch.unanswered_since && error.reason not in @passing,
        do: Error.new(:unknown_outcome, "an earlier attempt may have published them: #{error.message}"),
        else: error

    {:ok, Map.from_keys(Enum.to_list(1..length(batch.items)), error)}
  end

  # A log entry that a filter has `excluded` is no failure.
  defp settle(state, batch, errors) do
    outcomes = Enum.with_index(batch.items, fn item, index -> {item, item && errors[index + 1]} end)

    failures =
      batch.failures ++
        for {item, %Error{reason: reason} = error} <- outcomes, reason not in [:excluded | @passing], do: {item, error}

    case for {_item, %Error{reason: reason} = error} <- outcomes, reason in @passing, do: error do
      [] ->
        done(state, :ok, failures)

      [error | _] ->
        items = for {item, error} <- outcomes, do: if(error && error.reason in @passing, do: item)
        state |> pause(error) |> publish(%{batch | items: items, failures: failures})
    end
  end

  # Returns when there is a connection. A node that stops may close one at any time, so it gets no request.
  defp connect(%{socket: nil} = state) do
    case HTTP.connect(state.address) do
      {:ok, socket} -> await_ready(%{state | socket: socket})
      {:error, error} -> %{state | unready_since: nil} |> pause(error) |> connect()
    end
  end

  defp connect(state), do: if(HTTP.open?(state.socket), do: state, else: state |> close() |> connect())

  defp await_ready(state) do
    since = state.unready_since || now()
    is_patient = now() - since < @ready_within_ms

    case HTTP.request(state.socket, state.address, {"GET", "/readyz", [], ""}) do
      {:ok, 503, _body} when is_patient ->
        %{state | unready_since: since}
        |> pause(Error.new(:unreachable, "the node is starting or stopping"))
        |> connect()

      {:ok, status, _body} ->
        send(state.outbox, {self(), :connected})
        %{state | unready_since: if(status == 503, do: since)}

      {:error, error} ->
        state |> pause(error) |> connect()
    end
  end

  defp done(state, answer, failures) do
    send(state.outbox, {self(), {:done, answer, failures}})
    %{state | pause_ms: @pause_ms.first}
  end

  defp pause(state, error) do
    # A node that is only busy is not away: callers wait for it.
    if error.reason not in [:no_room, :limit_exceeded], do: send(state.outbox, {self(), {:away, error}})
    state = close(state)
    Process.sleep(state.pause_ms)
    %{state | pause_ms: min(2 * state.pause_ms, @pause_ms.last)}
  end

  defp close(state) do
    if state.socket, do: :gen_tcp.close(state.socket)
    %{state | socket: nil}
  end

  defp now, do: System.monotonic_time(:millisecond)
end
