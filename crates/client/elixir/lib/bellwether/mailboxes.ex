defmodule Bellwether.Mailboxes do
  @moduledoc false
  # Keeps the mailboxes of subscribers within their bound.
  #
  # A process whose mailbox is full gets nothing until half of it is free again; what it misses is counted. To measure
  # a mailbox can cost a context switch, so the free places are remembered until they are used up, or until `review/1`.

  @enforce_keys [:max]
  defstruct [:max, free: %{}, missed: %{}]

  @type t :: %__MODULE__{max: pos_integer(), free: %{pid() => non_neg_integer()}, missed: %{pid() => pos_integer()}}
  @type entry :: {pid(), metadata :: term()}

  @spec new(pos_integer()) :: t()
  def new(max), do: %__MODULE__{max: max}

  @doc "Returns the entries that get the next message, and the processes that now miss their first one."
  @spec admit(t(), [entry()]) :: {[entry()], [pid()], t()}
  def admit(mailboxes, entries), do: admit(entries, [], [], mailboxes)

  defp admit([], admitted, full, mailboxes), do: {Enum.reverse(admitted), full, mailboxes}

  defp admit([{pid, _} | entries], admitted, full, %{missed: missed} = mailboxes) when is_map_key(missed, pid),
    do: admit(entries, admitted, full, %{mailboxes | missed: Map.update!(missed, pid, &(&1 + 1))})

  defp admit([{pid, _} = entry | entries], admitted, full, mailboxes) do
    free = with 0 <- Map.get(mailboxes.free, pid, 0), do: mailboxes.max - waiting(pid)

    if free > 0,
      do: admit(entries, [entry | admitted], full, %{mailboxes | free: Map.put(mailboxes.free, pid, free - 1)}),
      else: admit(entries, admitted, [pid | full], %{mailboxes | missed: Map.put(mailboxes.missed, pid, 1)})
  end

  @doc "Returns the processes that have caught up or ended, with the number of messages that each has missed."
  @spec review(t()) :: {[{pid(), pos_integer()}], t()}
  def review(mailboxes) do
    {recovered, behind} = Enum.split_with(mailboxes.missed, fn {pid, _} -> waiting(pid) <= div(mailboxes.max, 2) end)
    {recovered, %{mailboxes | free: %{}, missed: Map.new(behind)}}
  end

  @spec needs_review?(t()) :: boolean()
  def needs_review?(mailboxes), do: map_size(mailboxes.free) + map_size(mailboxes.missed) > 0

  @doc "The number of messages in the mailbox of a process."
  @spec waiting(pid()) :: non_neg_integer()
  def waiting(pid) do
    case Process.info(pid, :message_queue_len) do
      {:message_queue_len, count} -> count
      nil -> 0
    end
  end
end
