defmodule Bellwether.Outbox do
  @moduledoc false
  # The broadcasts and calls of helpers that the node has not accepted yet, in their order.
  #
  # When it is full, callers wait while the node is there, and are refused while it is away. Nothing that was accepted
  # is dropped without a line in the log.

  use GenServer, shutdown: 6000

  alias Bellwether.{Address, Courier, Error}

  require Logger

  @max_items 65_536
  @max_bytes 32 * 1024 * 1024
  # One request has up to this many messages. It is complete once it has this size.
  @batch_items 1000
  @batch_bytes 512 * 1024
  # Less than the default timeout of `GenServer.call/2`, since the caller may be serving one.
  @answer_ms 4000
  # To send the rest when the application stops; within `shutdown` above.
  @flush_ms 5000

  @type item ::
          {:message, topic :: binary(), json :: binary()} | {:call, helper :: String.t(), json :: binary(), reference()}
  @type option ::
          {:name, atom()}
          | {:pubsub, atom()}
          | {:address, Address.t()}
          | {:max_items, pos_integer()}
          | {:on_unsent, (binary(), Error.t(), pos_integer() -> any())}

  @spec start_link([option()]) :: GenServer.on_start()
  def start_link(options), do: GenServer.start_link(__MODULE__, options, name: options[:name])

  @doc "Returns once the message is in the outbox."
  @spec publish(GenServer.server(), binary(), binary()) :: :ok | {:error, Error.t()}
  def publish(outbox, topic, json), do: with({:ok, _} <- add(outbox, {:message, topic, json}), do: :ok)

  @doc "Returns the answer of the node. It is `:ok` if the node is away or slow: the call then stays in the outbox."
  @spec call(GenServer.server(), String.t(), binary()) :: {:ok, Courier.answer()} | {:error, Error.t()}
  def call(outbox, helper, json) do
    caller = Process.alias()

    result =
      with {:ok, status} <- add(outbox, {:call, helper, json, caller}),
           do: {:ok, answer(caller, if(status == :away, do: 0, else: @answer_ms))}

    Process.unalias(caller)
    discard_answers(caller)
    result
  end

  @spec address(GenServer.server()) :: {:ok, Address.t()} | {:error, Error.t()}
  def address(outbox), do: ask(outbox, :address)

  defp add(outbox, item), do: ask(outbox, {:add, item})

  defp ask(outbox, request) do
    GenServer.call(outbox, request, :infinity)
  catch
    :exit, _ -> {:error, Error.new(:not_running, "#{inspect(outbox)} is not running; nothing was published")}
  end

  defp answer(caller, within_ms) do
    receive do
      {^caller, answer} -> answer
    after
      within_ms -> :ok
    end
  end

  defp discard_answers(caller) do
    receive do
      {^caller, _answer} -> discard_answers(caller)
    after
      0 -> :ok
    end
  end

  @impl true
  def init(options) do
    Process.flag(:trap_exit, true)

    {:ok,
     %{
       # For the log.
       name: options[:pubsub] || ExESDB.PubSubIntegration,
       address: options[:address],
       max_items: options[:max_items] || @max_items,
       on_unsent: options[:on_unsent],
       courier: Courier.start_link(options[:address]),
       queue: :queue.new(),
       # With the courier. They count in `items` and `bytes`.
       under_way: [],
       # Whether the node may have got them.
       is_sent: false,
       items: 0,
       bytes: 0,
       # Callers that wait for a place: at most one for each process.
       blocked: :queue.new(),
       problem: nil
     }}
  end

  @impl true
  def handle_call({:add, item}, from, state) do
    {:noreply, advance(%{state | blocked: :queue.in({from, item}, state.blocked)})}
  end

  def handle_call(:address, _from, state), do: {:reply, {:ok, state.address}, state}

  @impl true
  def handle_info({courier, report}, %{courier: courier} = state), do: {:noreply, on_report(state, report)}
  def handle_info({:EXIT, courier, reason}, %{courier: courier} = state), do: {:stop, reason, %{state | courier: nil}}
  def handle_info(_other, state), do: {:noreply, state}

  @impl true
  def terminate(_reason, state) do
    state = flush(%{state | blocked: :queue.new()}, System.monotonic_time(:millisecond) + @flush_ms)
    if state.courier, do: Process.exit(state.courier, :kill)
    unsent = Error.new(:not_running, "the outbox has stopped before the node has accepted them")
    unknown = Error.new(:unknown_outcome, "the outbox has stopped before the node has answered; they may be published")
    under_way = for item <- state.under_way, do: {item, if(state.is_sent, do: unknown, else: unsent)}
    report_unsent(state, under_way ++ for(item <- :queue.to_list(state.queue), do: {item, unsent}))
  end

  # A report of a crash must not print the messages.
  @impl true
  def format_status(status), do: %{status | state: Map.take(status.state, [:name, :items, :bytes, :problem])}

  defp flush(%{courier: courier} = state, deadline) when state.items > 0 and courier != nil do
    receive do
      {^courier, report} -> state |> on_report(report) |> flush(deadline)
    after
      max(deadline - System.monotonic_time(:millisecond), 0) -> state
    end
  end

  defp flush(state, _deadline), do: state

  defp on_report(state, {:away, error}) do
    if state.problem == nil do
      Logger.warning("#{inspect(state.name)} keeps its messages until the node accepts them: #{error.message}")
      for {:call, _, _, caller} <- state.under_way ++ :queue.to_list(state.queue), do: send(caller, {caller, :ok})
    end

    advance(%{state | problem: error})
  end

  defp on_report(state, :connected), do: %{state | problem: nil}
  defp on_report(state, :sending), do: %{state | is_sent: true}

  defp on_report(state, {:done, answer, failures}) do
    report_unsent(state, failures)
    for {:call, _, _, caller} <- state.under_way, do: send(caller, {caller, answer})
    bytes = Enum.sum_by(state.under_way, &bytes/1)

    advance(%{
      state
      | under_way: [],
        is_sent: false,
        items: state.items - length(state.under_way),
        bytes: state.bytes - bytes,
        problem: nil
    })
  end

  defp report_unsent(state, failures) do
    for {_reason, [{item, error} | _] = all} <- Enum.group_by(failures, fn {_, error} -> error.reason end) do
      first = inspect(elem(item, 1))

      Logger.warning(
        "#{inspect(state.name)} could not publish messages " <>
          "(#{error.reason}, count #{length(all)}, first #{first}): #{error.message}"
      )

      for {topic, count} <- Enum.frequencies(for {{:message, topic, _}, _} <- all, do: topic),
          do: state.on_unsent.(topic, error, count)
    end
  end

  defp advance(state), do: state |> admit() |> hand_over()

  defp admit(state) do
    is_full = state.items >= state.max_items or state.bytes >= @max_bytes

    case :queue.out(state.blocked) do
      {{:value, {from, item}}, blocked} when not is_full ->
        GenServer.reply(from, {:ok, if(state.problem, do: :away, else: :connected)})
        queue = :queue.in(item, state.queue)
        admit(%{state | blocked: blocked, queue: queue, items: state.items + 1, bytes: state.bytes + bytes(item)})

      {{:value, {from, _item}}, blocked} when state.problem != nil ->
        words = "#{state.items} messages with #{state.bytes} bytes are waiting already: #{state.problem.message}"
        GenServer.reply(from, {:error, Error.new(:outbox_full, words)})
        admit(%{state | blocked: blocked})

      _ ->
        state
    end
  end

  defp hand_over(%{under_way: [], items: items} = state) when items > 0 do
    {items, queue} =
      case :queue.out(state.queue) do
        {{:value, {:call, _, _, _} = call}, queue} -> {[call], queue}
        _ -> batch(state.queue, [], @batch_items, @batch_bytes)
      end

    Courier.carry(state.courier, items)
    %{state | under_way: items, queue: queue}
  end

  defp hand_over(state), do: state

  defp batch(queue, items, items_left, bytes_left) do
    case :queue.out(queue) do
      {{:value, {:message, _, _} = item}, rest} when items_left > 0 and bytes_left > 0 ->
        batch(rest, [item | items], items_left - 1, bytes_left - bytes(item))

      _ ->
        {Enum.reverse(items), queue}
    end
  end

  defp bytes(item), do: byte_size(elem(item, 1)) + byte_size(elem(item, 2))
end
