defmodule Bellwether.Catalogue do
  @moduledoc false
  # The message types and the names of topics that nodes know. `scripts/catalogue.exs` writes the file; it is read at
  # compile time, so its tags, fields and words exist as atoms wherever the package runs.

  @external_resource file = Path.expand("../../priv/catalogue.jsonl", __DIR__)

  @type instance :: atom()
  @type field :: %{name: atom(), presence: atom(), kind: :name | :time | :other, default: term(), words: [atom()]}
  @typedoc "`family` and `struct` are `nil` for the types that ExESDB publishes as plain maps."
  @type type :: %{
          instance: instance(),
          name: String.t(),
          tag: atom(),
          family: module(),
          struct: module(),
          fields: [field()]
        }
  @type spelling :: %{instance: instance(), spelling: String.t(), topic: String.t(), receives: [String.t()]}

  # Text in the catalogue, but atoms in the structs of ExESDB Gater.
  names =
    ~w(alert_type check_name component error_type event_type feature metric_name
       module name operation supervisor system_name)

  {types, spellings} = file |> File.stream!() |> Enum.map(&JSON.decode!/1) |> Enum.split_with(&is_map_key(&1, "tag"))

  field = fn type, %{"name" => name} = field ->
    is_name = name in names and {type["name"], name} != {"DebugTrace", "operation"}

    %{
      name: String.to_atom(name),
      presence: String.to_atom(field["presence"]),
      kind: String.to_atom(field["kind"] || if(is_name, do: "name", else: "other")),
      default:
        if(field["words"] && is_binary(field["default"]), do: String.to_atom(field["default"]), else: field["default"]),
      words: Enum.map(field["words"] || [], &String.to_atom/1)
    }
  end

  @types (for type <- types do
            family = type["family"] && Module.concat(ExESDBGater.Messages, type["family"])

            %{
              instance: String.to_atom(type["instance"]),
              name: type["name"],
              tag: String.to_atom(type["tag"]),
              family: family,
              struct: family && Module.concat(family, type["name"]),
              fields: Enum.map(type["fields"], &field.(type, &1))
            }
          end)

  @spellings (for %{"instance" => instance, "spelling" => spelling, "topic" => topic, "receives" => receives} <-
                    spellings do
                %{instance: String.to_atom(instance), spelling: spelling, topic: topic, receives: receives}
              end)

  @instances ~w(events system health metrics lifecycle alerts audit diagnostics security logging)a

  @spec instances() :: [instance()]
  def instances, do: @instances

  @doc "The name of an instance in ExESDB Gater, such as `:ex_esdb_health`."
  @spec pubsub(instance()) :: atom()
  for instance <- @instances, do: def(pubsub(unquote(instance)), do: unquote(:"ex_esdb_#{instance}"))

  @spec types() :: [type()]
  def types, do: @types

  @doc "The names that stand for another topic, or for several."
  @spec spellings() :: [spelling()]
  def spellings, do: @spellings
end
