defmodule Bellwether.Term do
  @moduledoc false
  # Terms in the external format of Erlang, read without creating atoms or functions.
  #
  # `binary_to_term/2` with `:safe` does not do: it builds functions, inflates compressed terms of any size, and refuses
  # a whole term for one unknown atom, which the name of another host always is.

  # Levels of lists, tuples and maps. A node accepts JSON of 120 levels.
  @max_depth 100

  @typedoc """
  Whether a term was written by this VM. All VMs without a name are `nonode@nohost`, so the pid of another one would
  stand for some process of this one.
  """
  @type writer :: :this_vm | :another_vm

  @spec max_depth() :: pos_integer()
  def max_depth, do: @max_depth

  @doc "Returns what is wrong with a term that `decode/2` would refuse."
  @spec check(term()) :: :ok | {:error, String.t()}
  def check(term) do
    check(term, 0)
  catch
    {:refused, words} -> {:error, words}
  end

  defp check(term, _depth) when is_function(term),
    do: throw({:refused, "it contains the function #{inspect(term)}; send data instead"})

  defp check(term, @max_depth) when is_list(term) or is_tuple(term) or is_map(term),
    do: throw({:refused, "it has more than #{@max_depth} levels of lists, tuples and maps"})

  defp check(term, depth) when is_list(term), do: check_all(term, depth + 1)
  defp check(term, depth) when is_tuple(term), do: check_all(Tuple.to_list(term), depth + 1)

  defp check(term, depth) when is_map(term) do
    check_all(Map.keys(term), depth + 1)
    check_all(Map.values(term), depth + 1)
  end

  defp check(_term, _depth), do: :ok

  defp check_all([], _depth), do: :ok

  defp check_all([head | tail], depth) do
    check(head, depth)
    check_all(tail, depth)
  end

  defp check_all(improper_tail, depth), do: check(improper_tail, depth)

  @spec encode(term()) :: binary()
  def encode(term), do: :erlang.term_to_binary(term, minor_version: 2)

  @doc """
  Reads a term, which may be wrapped in one level more than `check/1` allows. Atoms that this VM does not have become
  strings, and so do pids, references and ports of nodes whose names it does not have.
  """
  @spec decode(binary(), writer()) :: {:ok, term()} | :error
  def decode(bytes, writer) do
    <<131, bytes::binary>> = bytes
    {term, ""} = read(bytes, -1, writer)
    {:ok, term}
  rescue
    _ in [MatchError, FunctionClauseError, ArgumentError, SystemLimitError] -> :error
  end

  @doc "The string that a pid, reference or port becomes in a VM that does not know its node."
  @spec describe(pid() | reference() | port()) :: String.t()
  def describe(identifier) do
    <<131, bytes::binary>> = encode(identifier)
    {_node, text, ""} = identifier(bytes)
    text
  end

  @doc "The atom with this name if it exists, else the name."
  @spec atom(String.t()) :: atom() | String.t()
  def atom(name) do
    String.to_existing_atom(name)
  rescue
    _ in [ArgumentError, SystemLimitError] -> name
  end

  # The numbers are the tags of https://www.erlang.org/doc/apps/erts/erl_ext_dist.html.
  defp read(<<97, integer, rest::binary>>, _, _), do: {integer, rest}
  defp read(<<98, integer::signed-32, rest::binary>>, _, _), do: {integer, rest}
  defp read(<<70, float::float-64, rest::binary>>, _, _), do: {float, rest}
  defp read(<<110, size, sign, digits::binary-size(size), rest::binary>>, _, _), do: {big(sign, digits), rest}
  defp read(<<111, size::32, sign, digits::binary-size(size), rest::binary>>, _, _), do: {big(sign, digits), rest}
  defp read(<<119, size, name::binary-size(size), rest::binary>>, _, _), do: {atom(name), rest}
  defp read(<<118, size::16, name::binary-size(size), rest::binary>>, _, _), do: {atom(name), rest}
  defp read(<<109, size::32, bytes::binary-size(size), rest::binary>>, _, _), do: {bytes, rest}

  defp read(<<77, size::32, last_bits, bytes::binary-size(size), rest::binary>>, _, _) when last_bits in 1..8 do
    length = (size - 1) * 8 + last_bits
    <<bits::bitstring-size(^length), _::bitstring>> = bytes
    {bits, rest}
  end

  defp read(<<106, rest::binary>>, _, _), do: {[], rest}

  defp read(<<107, size::16, bytes::binary-size(size), rest::binary>>, depth, _) when depth < @max_depth,
    do: {:binary.bin_to_list(bytes), rest}

  defp read(<<108, count::32, rest::binary>>, depth, writer) when depth < @max_depth do
    {[tail | reversed], rest} = read_many(rest, count + 1, depth + 1, writer, [])
    {:lists.reverse(reversed, tail), rest}
  end

  defp read(<<104, count, rest::binary>>, depth, writer), do: tuple(rest, count, depth, writer)
  defp read(<<105, count::32, rest::binary>>, depth, writer), do: tuple(rest, count, depth, writer)

  defp read(<<116, count::32, rest::binary>>, depth, writer) when depth < @max_depth do
    {reversed, rest} = read_many(rest, 2 * count, depth + 1, writer, [])
    map = :maps.from_list(pairs(reversed))
    # An unknown atom must not replace the key that is its name.
    ^count = map_size(map)
    {map, rest}
  end

  defp read(<<tag, _::binary>> = bytes, _depth, writer) when tag in [88, 89, 90, 120] do
    {node, text, rest} = identifier(bytes)

    if is_atom(node) and (node != :nonode@nohost or writer == :this_vm) do
      {:erlang.binary_to_term(<<131>> <> binary_part(bytes, 0, byte_size(bytes) - byte_size(rest)), [:safe]), rest}
    else
      {text, rest}
    end
  end

  defp read_many(bytes, 0, _depth, _writer, terms), do: {terms, bytes}

  defp read_many(bytes, count, depth, writer, terms) do
    {term, rest} = read(bytes, depth, writer)
    read_many(rest, count - 1, depth, writer, [term | terms])
  end

  defp tuple(bytes, count, depth, writer) when depth < @max_depth do
    {reversed, rest} = read_many(bytes, count, depth + 1, writer, [])
    {reversed |> :lists.reverse() |> List.to_tuple(), rest}
  end

  defp pairs([value, key | rest]), do: [{key, value} | pairs(rest)]
  defp pairs([]), do: []

  defp big(0, digits), do: :binary.decode_unsigned(digits, :little)
  defp big(1, digits), do: -:binary.decode_unsigned(digits, :little)

  defp identifier(<<88, rest::binary>>), do: identifier("PID", rest, 3)
  defp identifier(<<89, rest::binary>>), do: identifier("Port", rest, 2)
  defp identifier(<<120, rest::binary>>), do: identifier("Port", rest, 3)
  defp identifier(<<90, words::16, rest::binary>>), do: identifier("Reference", rest, words + 1)

  defp identifier(kind, <<tag, _::binary>> = bytes, words) when tag in [118, 119] do
    {node, <<numbers::binary-size(^words * 4), rest::binary>>} = read(bytes, 0, :another_vm)
    {node, "##{kind}<#{node}#{for <<number::32 <- numbers>>, into: "", do: ".#{number}"}>", rest}
  end
end
