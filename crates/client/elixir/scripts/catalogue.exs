# Prints what the package needs of the catalogue of the program `bellwether`, one type or spelling on each line:
#
#     elixir scripts/catalogue.exs > priv/catalogue.jsonl

{json, 0} = System.cmd("bellwether", ~w(catalogue --built-in --format json))

field = fn field ->
  kind =
    case field do
      %{"kind" => "a time" <> _} -> %{"kind" => "time"}
      %{"kind" => "a node name" <> _} -> %{"kind" => "name"}
      %{"kind" => "a list of node names"} -> %{"kind" => "name"}
      %{"words" => words} -> %{"kind" => "name", "words" => words}
      _ -> %{}
    end

  # The default of `pid` is the id of the process that prints the catalogue.
  kept = if field["name"] == "pid", do: ~w(name presence), else: ~w(name presence default)
  field |> Map.take(kept) |> Map.merge(kind)
end

for instance <- JSON.decode!(json)["instances"] do
  for {types, family} <- [{instance["types"], instance["family"]}, {instance["raw_types"], nil}], type <- types do
    fields = Enum.map(type["fields"], field)

    IO.puts(
      JSON.encode!(type |> Map.take(~w(instance name tag)) |> Map.merge(%{"family" => family, "fields" => fields}))
    )
  end

  for spelling <- instance["spellings"], spelling["receives"] != [spelling["spelling"]] do
    IO.puts(JSON.encode!(Map.take(spelling, ~w(instance spelling topic receives))))
  end
end
