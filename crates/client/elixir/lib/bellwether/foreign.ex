defmodule Bellwether.Foreign do
  @moduledoc false
  # Turns the message of a program in another language, or of a node, into `{tag, payload}`.

  alias Bellwether.{Catalogue, Signature, Term}

  @types Map.new(Catalogue.types(), fn type ->
           fields = Map.new(type.fields, &{Atom.to_string(&1.name), &1})
           {{type.instance, Atom.to_string(type.tag)}, {type.tag, type.struct, fields}}
         end)

  # As atoms, these keys would make a struct of any kind out of JSON, or be no names at all.
  @kept_keys ~w(__struct__ __exception__ __signature__ nil true false)

  @spec to_term(Catalogue.instance(), map(), :wrapped | :bare) :: tuple()
  def to_term(instance, %{"event" => event, "payload" => payload} = message, form) do
    case Map.get(@types, {instance, event}) do
      {tag, nil, fields} when is_map(payload) ->
        {tag, typed(payload, fields)}

      {tag, module, fields} when is_map(payload) ->
        struct = Map.merge(module.__struct__(), typed(payload, fields))
        Signature.vouch({tag, struct}, message["signed"] == true, form)

      _untyped ->
        {tag(event), untyped(payload)}
    end
  end

  def to_term(_instance, %{"event" => event, "payload_base64" => text}, _form), do: {tag(event), Base.decode64!(text)}

  # As atoms, these tags would pass for what the package itself sends, or for a `GenServer.cast/2`.
  defp tag("$gen_" <> _ = event), do: event
  defp tag(event) when event in ~w(unsecured_message bellwether_missed bellwether_unsent), do: event
  defp tag(event), do: name(event)

  defp typed(payload, fields) do
    map_pairs(payload, fn key, value ->
      case fields do
        %{^key => field} -> {field.name, value(field.kind, value)}
        _ -> {key(key), untyped(value)}
      end
    end)
  end

  defp value(:name, text) when is_binary(text), do: name(text)
  defp value(:name, list) when is_list(list), do: map_items(list, &value(:name, &1))
  defp value(:name, map) when is_map(map), do: map_pairs(map, fn key, value -> {key(key), value(:name, value)} end)

  defp value(:time, text) when is_binary(text) do
    case DateTime.from_iso8601(text) do
      {:ok, time, _offset} -> time
      {:error, _} -> text
    end
  end

  defp value(_kind, value), do: untyped(value)

  defp untyped(map) when is_map(map), do: map_pairs(map, fn key, value -> {key(key), untyped(value)} end)
  defp untyped(list) when is_list(list), do: map_items(list, &untyped/1)
  defp untyped(value), do: value

  # Without a stack that grows: an unknown atom costs an exception, whose time grows with the stack.
  defp map_items(list, fun), do: list |> List.foldl([], &[fun.(&1) | &2]) |> Enum.reverse()
  defp map_pairs(map, fun), do: :maps.from_list(:maps.fold(&[fun.(&1, &2) | &3], [], map))

  defp key(key) when key in @kept_keys, do: key
  defp key(key), do: Term.atom(key)

  defp name(text) when text in ~w(nil true false), do: text
  defp name(text), do: Term.atom(text)
end
