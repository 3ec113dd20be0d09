defmodule Bellwether.Dispatch do
  @moduledoc false
  # Hands messages and notices to the processes in the registry of a Phoenix.PubSub.

  alias Bellwether.{Broadcast, Error, Foreign, Mailboxes, Routes, Settings}

  require Logger

  # No message of the mesh has these topics.
  @notices "$bellwether"
  @reach "$bellwether:reach"

  @doc "Delivers a message of the mesh."
  @spec message(Settings.t(), Mailboxes.t(), map()) :: Mailboxes.t()
  def message(%Settings{sender: own} = settings, mailboxes, %{"topic" => topic, "event" => event} = message) do
    case Broadcast.sender(message) do
      # It was delivered here when it was broadcast.
      ^own ->
        mailboxes

      sender ->
        names = Routes.names(settings.instance, topic, event, message["payload"])
        entries = entries(settings, names)

        cond do
          entries == [] and not Routes.escaped?(topic) -> mailboxes
          sender -> term(settings, mailboxes, message, names, entries)
          true -> deliver(settings, mailboxes, entries, foreign(settings, message), settings.dispatcher)
        end
    end
  end

  @doc "Delivers a broadcast of this VM to the subscribers of these names, in the process of the caller."
  @spec local(Settings.t(), [binary()], Broadcast.t()) :: :ok
  def local(settings, names, broadcast), do: dispatch(entries(settings, names), broadcast.message, broadcast.dispatcher)

  @doc "Logs that messages will not come, and tells the subscribers of notices."
  @spec missed(Settings.t(), Mailboxes.t(), atom(), pos_integer() | :unknown, String.t()) :: Mailboxes.t()
  def missed(settings, mailboxes, cause, count, words) do
    Logger.warning("#{inspect(settings.pubsub)} has missed messages (#{cause}, count #{count}): #{words}")
    deliver(settings, mailboxes, entries(settings, [@notices]), notice(settings, cause, count), Phoenix.PubSub)
  end

  @doc "Tells the processes that have asked for it which nodes are unreached, even if their mailboxes are full."
  @spec reach(Settings.t(), Bellwether.PubSub.reach()) :: :ok
  def reach(settings, reach), do: dispatch(entries(settings, [@reach]), {:bellwether_reach, reach}, Phoenix.PubSub)

  @doc "Tells the subscribers of notices that broadcasts were not published."
  @spec unsent(Settings.t(), binary(), Error.t(), pos_integer()) :: :ok
  def unsent(settings, topic, error, count) do
    entries =
      for {pid, _} = entry <- entries(settings, [@notices]), Mailboxes.waiting(pid) < settings.max_mailbox, do: entry

    notice = %{pubsub: settings.pubsub, topic: topic, reason: error.reason, count: count}
    dispatch(entries, {:bellwether_unsent, notice}, Phoenix.PubSub)
  end

  @doc "Lets processes that have caught up receive again, after a notice if they subscribe to notices."
  @spec review(Settings.t(), Mailboxes.t()) :: Mailboxes.t()
  def review(settings, mailboxes) do
    {recovered, mailboxes} = Mailboxes.review(mailboxes)

    for {pid, count} <- recovered do
      Logger.warning(
        "#{inspect(settings.pubsub)}: #{inspect(pid)} has missed #{count} messages while its mailbox was full"
      )

      entries = for metadata <- Enum.take(Registry.values(settings.pubsub, @notices, pid), 1), do: {pid, metadata}
      dispatch(entries, notice(settings, :slow_subscriber, count), Phoenix.PubSub)
    end

    mailboxes
  end

  defp notice(settings, cause, count), do: {:bellwether_missed, %{pubsub: settings.pubsub, cause: cause, count: count}}

  defp foreign(settings, message),
    do: Foreign.to_term(settings.instance, message, if(settings.secure_messages, do: :wrapped, else: :bare))

  defp term(settings, mailboxes, %{"id" => id, "topic" => topic} = message, names, entries) do
    with {:ok, broadcast} <- Broadcast.decode(message),
         {:here, true} <- {:here, broadcast.target == nil or broadcast.target == settings.node_name},
         {:allowed, true, _} <- {:allowed, broadcast.dispatcher in settings.dispatchers, broadcast.dispatcher} do
      entries = entries ++ entries(settings, unescaped(settings, topic, broadcast.topic) -- names)
      deliver(settings, mailboxes, entries, broadcast.message, broadcast.dispatcher)
    else
      {:here, false} ->
        mailboxes

      {:allowed, false, dispatcher} ->
        words =
          "#{id} needs the dispatcher #{inspect(dispatcher, limit: 5, printable_limit: 255)}, " <>
            "which is not in the option :dispatchers"

        missed(settings, mailboxes, :unreadable, 1, words)

      :error ->
        words = "the term in #{id} is damaged, is too deep, has a function, or is a control message of OTP"
        missed(settings, mailboxes, :unreadable, 1, words)
    end
  end

  # The node has checked the publisher's permission for `topic`, so the name in the term counts only if it leads there.
  defp unescaped(settings, topic, name) do
    if Routes.escaped?(topic) and name not in [@notices, @reach] and Routes.topic(settings.instance, name) == topic,
      do: [name],
      else: []
  end

  # `Registry.lookup/2` raises and rescues for each name without subscribers, which is slow where the stack is deep.
  defp entries(_settings, []), do: []

  defp entries(settings, names),
    do: Registry.select(settings.pubsub, for(name <- names, do: {{name, :"$1", :"$2"}, [], [{{:"$1", :"$2"}}]}))

  defp deliver(settings, mailboxes, entries, message, dispatcher) do
    {entries, full, mailboxes} = Mailboxes.admit(mailboxes, entries)

    for pid <- full do
      Logger.warning(
        "#{inspect(settings.pubsub)}: #{inspect(pid)} has #{settings.max_mailbox} unread messages, " <>
          "and gets no more for now"
      )
    end

    dispatch(entries, message, dispatcher)
    mailboxes
  end

  defp dispatch([], _message, _dispatcher), do: :ok

  # Never by `send/2`: a subscription may name a sender of its own, which only `Phoenix.PubSub.dispatch/3` knows.
  defp dispatch(entries, message, dispatcher) do
    dispatcher.dispatch(entries, :none, message)
    :ok
  end
end
