defmodule Bellwether.Plain do
  @moduledoc false
  # What programs in other languages see of a term: the values of JSON.

  alias Bellwether.Term

  @doc "Converts any term. Raises if it has more levels than `Bellwether.Term.max_depth/0`."
  @spec from(term()) :: term()
  def from(term), do: from(term, Term.max_depth())

  defp from(term, _left) when is_number(term) or is_boolean(term) or is_nil(term), do: term
  defp from(term, _left) when is_atom(term), do: Atom.to_string(term)

  defp from(term, _left) when is_binary(term),
    do: if(String.valid?(term, :fast_ascii), do: term, else: Base.encode64(term))

  defp from(term, _left) when is_pid(term) or is_reference(term) or is_port(term), do: Term.describe(term)
  defp from(term, _left) when is_function(term) or is_bitstring(term), do: inspect(term)

  defp from(_term, 0),
    do: raise(ArgumentError, "there are more than #{Term.max_depth()} levels of lists, tuples and maps")

  defp from(%module{} = time, _left) when module in [Date, DateTime, NaiveDateTime, Time], do: module.to_iso8601(time)
  defp from(%MapSet{} = set, left), do: from(MapSet.to_list(set), left)
  defp from(%_{} = struct, left), do: from(Map.drop(struct, [:__struct__, :__exception__, :__signature__]), left)
  defp from(term, left) when is_map(term), do: Map.new(term, fn {key, value} -> {key(key), from(value, left - 1)} end)
  defp from(term, left) when is_tuple(term), do: items(Tuple.to_list(term), left - 1)

  defp from(list, left) do
    if list != [] and Keyword.keyword?(list) and map_size(Map.new(list)) == length(list),
      do: from(Map.new(list), left),
      else: items(list, left - 1)
  end

  defp items([], _left), do: []
  defp items([head | tail], left), do: [from(head, left) | items(tail, left)]
  defp items(improper_tail, left), do: [from(improper_tail, left)]

  defp key(key) when is_atom(key), do: Atom.to_string(key)
  defp key(key) when is_binary(key), do: from(key, 0)
  defp key(key), do: inspect(key, limit: :infinity, printable_limit: :infinity)
end
