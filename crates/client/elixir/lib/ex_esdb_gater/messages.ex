defmodule ExESDBGater.Messages do
  @moduledoc "Finds the message module of an instance. `:ex_esdb_events` has none."

  alias Bellwether.{Catalogue, Signature}

  @modules for type <- Catalogue.types(), type.family, uniq: true, do: {Catalogue.pubsub(type.instance), type.family}

  @doc "The nine message modules."
  @spec all_modules() :: [module()]
  def all_modules, do: Keyword.values(@modules)

  @doc "The instances that have a message module."
  @spec supported_instances() :: [atom()]
  def supported_instances, do: Keyword.keys(@modules)

  @doc "The message modules by their instances."
  @spec instance_to_module_map() :: %{atom() => module()}
  def instance_to_module_map, do: Map.new(@modules)

  @doc "The message module of an instance, or `nil`."
  @spec module_for_instance(term()) :: module() | nil
  def module_for_instance(instance), do: instance_to_module_map()[instance]

  @doc "Calls `validate_secure_message/1` of the instance's module."
  @spec validate_message(term(), term()) ::
          {:ok, Signature.message()} | {:error, Signature.reason() | :unknown_instance}
  def validate_message(instance, message) do
    case module_for_instance(instance) do
      nil -> {:error, :unknown_instance}
      module -> module.validate_secure_message(message)
    end
  end
end
