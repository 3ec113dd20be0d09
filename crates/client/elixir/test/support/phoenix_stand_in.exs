defmodule Phoenix.PubSub do
  @moduledoc "Stands in for the library, on which the package does not depend: a registry, and the calls of an adapter."

  def child_spec(options) do
    {name, module} = {options[:name], options[:adapter]}
    adapter = Module.concat(name, "Adapter")
    registry = {Registry, name: name, keys: :duplicate, partitions: 2, meta: [stand_in: {module, adapter}]}
    children = [registry, {module, [adapter_name: adapter] ++ options}]
    %{id: __MODULE__, type: :supervisor, start: {Supervisor, :start_link, [children, [strategy: :rest_for_one]]}}
  end

  def subscribe(name, topic, options \\ []),
    do: with({:ok, _} <- Registry.register(name, topic, options[:metadata]), do: :ok)

  def unsubscribe(name, topic), do: Registry.unregister(name, topic)
  def node_name(name), do: adapter(name, :node_name, [])

  def broadcast(name, topic, message, dispatcher \\ __MODULE__),
    do: broadcast_from(name, :none, topic, message, dispatcher)

  def broadcast_from(name, from, topic, message, dispatcher \\ __MODULE__) do
    with :ok <- adapter(name, :broadcast, [topic, message, dispatcher]),
         do: Registry.dispatch(name, topic, &dispatcher.dispatch(&1, from, message))
  end

  def direct_broadcast(target, name, topic, message),
    do: adapter(name, :direct_broadcast, [target, topic, message, __MODULE__])

  def dispatch(entries, from, message), do: Enum.each(entries, fn {pid, _} -> pid == from || send(pid, message) end)

  defp adapter(name, callback, arguments) do
    {:ok, {module, adapter}} = Registry.meta(name, :stand_in)
    apply(module, callback, [adapter | arguments])
  end
end
