defmodule Bellwether.Receiver do
  @moduledoc false
  # Holds the subscription of one adapter at the node, and resumes it when the connection is lost.
  #
  # It has no queue: it reads on when it has delivered what it has. If it falls behind, messages wait in the node's
  # buffer, whose overflow arrives as a gap.

  use GenServer

  alias Bellwether.{Broadcast, Dispatch, Error, HTTP, Mailboxes, Parts, Settings}

  require Logger

  @pause_ms 50..1000
  # A node writes something every 15 s.
  @silence_ms 45_000
  @review_ms 100
  # The largest payload, 16 MiB, if JSON needs six bytes for each of its bytes, and the fields around it.
  @max_line_bytes 97 * 1024 * 1024
  # Feeds whose last number is remembered; a mesh has 256 nodes. Beyond it, the older half is forgotten.
  @max_feeds 1024
  # While there is no connection to the node.
  @no_reach %{joined: false, unreached: [], unreached_zones: []}

  @causes Map.new(
            ~w(slow_subscriber link_overrun backlog_overrun restarted unverified unreachable storage purged)a,
            &{Atom.to_string(&1), &1}
          )

  @spec start_link(Settings.t()) :: GenServer.on_start()
  def start_link(settings), do: GenServer.start_link(__MODULE__, settings)

  @spec reach(atom()) :: Bellwether.PubSub.reach()
  def reach(pubsub) do
    reach = with {:ok, reach} <- Registry.meta(pubsub, :bellwether_reach), do: reach, else: (:error -> @no_reach)
    Map.put(reach, :pubsub, pubsub)
  end

  # The first attempt is made here, so that the processes that start next find the subscription live.
  @impl true
  def init(settings) do
    # The position is kept in the registry: it is needed as long as the subscribers are there.
    {from, seen} =
      with {:ok, position} <- Registry.meta(settings.pubsub, __MODULE__), do: position, else: (:error -> {nil, %{}})

    state = %{
      settings: settings,
      mailboxes: Mailboxes.new(settings.max_mailbox),
      from: from || from_now(),
      seen: seen,
      parts: %Parts{},
      socket: nil,
      chunks: nil,
      line: "",
      heard_at: 0,
      pause_ms: @pause_ms.first,
      problem: nil,
      is_cut_off: false,
      is_review_due: false
    }

    Process.send_after(self(), :check_silence, div(@silence_ms, 3))

    case subscribe(state, from || "live") do
      {:ok, state} ->
        {:ok, state}

      {:error, %Error{reason: :bad_pattern} = error} ->
        {:stop, ArgumentError.exception("#{inspect(settings.pubsub)}: #{error.message}")}

      {:error, error} ->
        {:ok, state |> retry(error) |> settle()}
    end
  end

  @impl true
  def handle_info({:tcp, socket, bytes}, %{socket: socket} = state) do
    case HTTP.unchunk(state.chunks, bytes) do
      {:ok, content, chunks} ->
        state = %{state | chunks: chunks, heard_at: now()} |> on_content(IO.iodata_to_binary(content)) |> settle()
        {:noreply, read_on(state)}

      :error ->
        {:noreply, lost(state, :bad_answer)}
    end
  end

  def handle_info({:tcp_closed, socket}, %{socket: socket} = state), do: {:noreply, lost(state, :closed)}
  def handle_info({:tcp_error, socket, why}, %{socket: socket} = state), do: {:noreply, lost(state, why)}

  def handle_info(:connect, state) do
    case subscribe(state, state.from) do
      {:ok, state} ->
        {:noreply, state}

      {:error, %Error{reason: :bad_token} = error} ->
        state = missed(%{state | from: from_now()}, :cannot_resume, :unknown, error.message)
        {:noreply, state |> retry(error) |> settle()}

      {:error, error} ->
        {:noreply, retry(state, error)}
    end
  end

  def handle_info(:review, state) do
    {:noreply, settle(%{state | mailboxes: Dispatch.review(state.settings, state.mailboxes), is_review_due: false})}
  end

  def handle_info(:check_silence, state) do
    Process.send_after(self(), :check_silence, div(@silence_ms, 3))
    state = give_up_parts(state)
    {:noreply, if(state.socket && now() - state.heard_at > @silence_ms, do: lost(state, :timeout), else: state)}
  end

  # Such as the last bytes of an earlier connection.
  def handle_info(_other, state), do: {:noreply, state}

  defp subscribe(%{settings: settings} = state, from) do
    query =
      URI.encode_query([
        {"from", from} | for(pattern <- settings.patterns, do: {"pattern", "#{settings.instance}/#{pattern}"})
      ])

    with {:ok, socket} <- HTTP.connect(settings.address) do
      case HTTP.stream(socket, settings.address, "/v1/subscribe?" <> query) do
        {:ok, chunks} ->
          if state.problem, do: Logger.info("#{inspect(settings.pubsub)} is connected to its node")
          {:ok, read_on(%{state | socket: socket, chunks: chunks, line: "", heard_at: now(), problem: nil})}

        {:error, error} ->
          :gen_tcp.close(socket)
          {:error, error}
      end
    end
  end

  defp read_on(%{chunks: :done} = state), do: lost(state, :closed)
  defp read_on(state) when byte_size(state.line) > @max_line_bytes, do: lost(state, :bad_answer)

  defp read_on(state) do
    case :inet.setopts(state.socket, active: :once) do
      :ok -> state
      {:error, _} -> lost(state, :closed)
    end
  end

  defp lost(state, why) do
    :gen_tcp.close(state.socket)
    retry(%{state | socket: nil, line: ""}, HTTP.lost(state.settings.address, why))
  end

  defp retry(state, error) do
    if state.problem != error.reason do
      Logger.warning(
        "#{inspect(state.settings.pubsub)} receives nothing from the mesh, and keeps trying: #{error.message}"
      )
    end

    Process.send_after(self(), :connect, state.pause_ms)
    state = on_reach(state, @no_reach)
    %{state | problem: error.reason, pause_ms: min(2 * state.pause_ms, @pause_ms.last)}
  end

  defp settle(state) do
    Registry.put_meta(state.settings.pubsub, __MODULE__, {state.from, state.seen})
    is_review_due = state.is_review_due or Mailboxes.needs_review?(state.mailboxes)
    if is_review_due and not state.is_review_due, do: Process.send_after(self(), :review, @review_ms)
    %{state | is_review_due: is_review_due}
  end

  defp on_content(state, content) do
    case :binary.split(content, "\n") do
      [start] ->
        %{state | line: state.line <> start}

      # Copied, since a string in a message would otherwise keep all that was read with it in memory.
      [last, rest] ->
        %{state | line: ""}
        |> on_line(:binary.copy(if state.line == "", do: last, else: state.line <> last))
        |> on_content(rest)
    end
  end

  # Whatever fails here would fail again after a resume, so the line is reported and passed over.
  defp on_line(state, line) do
    on_item(state, JSON.decode!(line))
  catch
    kind, reason ->
      words = String.slice(Exception.format_banner(kind, reason, __STACKTRACE__), 0, 300)
      missed(state, :unreadable, 1, "cannot deliver #{inspect(binary_slice(line, 0, 160))}: #{inspect(words)}")
  end

  defp on_item(state, %{"id" => id} = message) do
    [_instance, node, epoch, number] = :binary.split(id, "/", [:global])
    {feed, number} = {{String.to_integer(epoch), node}, String.to_integer(number)}
    state = advance(state, message)

    # A resume repeats messages if the mesh is large, or if the first replay was interrupted.
    if number > Map.get(state.seen, feed, 0) do
      state = %{state | seen: remember(state.seen, feed, number)}

      if Broadcast.sender(message) && Broadcast.part?(message),
        do: on_part(state, message),
        else: deliver(state, message)
    else
      state
    end
  end

  # The node ends the subscription here, and the resume brings these messages.
  defp on_item(state, %{"gap" => %{"cause" => "disconnected"} = gap}), do: advance(state, gap)

  defp on_item(state, %{"gap" => %{"cause" => cause, "count" => count, "node" => node} = gap}) do
    missed(
      advance(state, gap),
      Map.get(@causes, cause, :other),
      count,
      "they were published at the node #{inspect(node)}"
    )
  end

  defp on_item(state, %{"epoch_ended" => %{"tail_unknown" => true, "node" => node} = ended}) do
    missed(
      advance(state, ended),
      :node_lost,
      :unknown,
      "the last messages of the node #{inspect(node)} may be lost with it"
    )
  end

  defp on_item(state, %{"epoch_ended" => ended}), do: advance(state, ended)
  defp on_item(state, %{"live" => live}), do: advance(state, live)

  defp on_item(state, %{"subscribed" => report}) do
    if report["warning"], do: Logger.warning("#{inspect(state.settings.pubsub)}: #{report["warning"]}")
    is_cut_off = report["cut_off"] == true
    if is_cut_off != state.is_cut_off, do: log_reach(state.settings.pubsub, is_cut_off)
    unreached = Enum.sort(Enum.uniq((report["unreached"] || []) ++ (report["not_yet"] || [])))
    zones = report["unreached_zones"] || []
    state = on_reach(state, %{joined: report["joined"] == true, unreached: unreached, unreached_zones: zones})
    advance(%{state | pause_ms: @pause_ms.first, is_cut_off: is_cut_off}, report)
  end

  # An error, whose reason the next attempt to subscribe logs, or an item of a later release.
  defp on_item(state, %{}), do: state

  defp deliver(state, message), do: %{state | mailboxes: Dispatch.message(state.settings, state.mailboxes, message)}

  defp on_part(%{settings: settings} = state, %{"id" => id, "topic" => topic, "payload" => payload} = message) do
    sender = Broadcast.sender(message)

    if sender == settings.sender or payload["target"] not in [nil, settings.node_name] do
      state
    else
      {result, parts} = Parts.add(state.parts, {sender, topic}, payload, now())
      state = %{state | parts: parts}

      case result do
        {:ok, term} -> deliver(state, Broadcast.whole(message, term))
        :more -> if Parts.full?(parts), do: give_up_parts(state), else: state
        :error -> missed(state, :unreadable, 1, "the part #{id} of a large broadcast is damaged")
      end
    end
  end

  defp give_up_parts(state) do
    case Parts.give_up(state.parts, now()) do
      {0, _parts} -> state
      {count, parts} -> missed(%{state | parts: parts}, :unreadable, count, "parts of large broadcasts have not come")
    end
  end

  defp on_reach(%{settings: %{pubsub: pubsub} = settings} = state, reach) do
    before = reach(pubsub)
    Registry.put_meta(pubsub, :bellwether_reach, reach)
    if reach(pubsub) != before, do: Dispatch.reach(settings, reach(pubsub))
    state
  end

  defp log_reach(pubsub, true),
    do: Logger.warning("#{inspect(pubsub)}: the node is cut off: broadcasts of other hosts follow when it is back")

  defp log_reach(pubsub, false), do: Logger.info("#{inspect(pubsub)}: the node reaches other nodes again")

  defp advance(state, %{"cursor" => cursor}) when is_binary(cursor), do: %{state | from: "id:" <> cursor}
  defp advance(state, _item), do: state

  defp remember(seen, feed, number) when is_map_key(seen, feed), do: %{seen | feed => number}

  defp remember(seen, {epoch, node}, number) do
    seen =
      if map_size(seen) < @max_feeds,
        do: seen,
        else: seen |> Enum.sort(:desc) |> Enum.take(div(@max_feeds, 2)) |> Map.new()

    Map.put(seen, {epoch, :binary.copy(node)}, number)
  end

  defp missed(state, cause, count, words),
    do: %{state | mailboxes: Dispatch.missed(state.settings, state.mailboxes, cause, count, words)}

  defp from_now, do: "time:" <> DateTime.to_iso8601(DateTime.utc_now(:millisecond))

  defp now, do: System.monotonic_time(:millisecond)
end
