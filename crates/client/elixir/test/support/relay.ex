defmodule Bellwether.Test.Relay do
  @moduledoc "Stands between an adapter and a running node, to break their connections."

  use GenServer

  @typedoc "`:lose_answer` passes the next publish on, and closes its connection when the node has published it."
  @type mode :: :open | :cut | :lose_answer
  @type t :: %{pid: pid(), url: String.t()}

  @spec start(Bellwether.Test.Lab.t()) :: t()
  def start(%{url: "unix:" <> path}) do
    {:ok, listener} = :gen_tcp.listen(0, [:binary, ip: {127, 0, 0, 1}, active: false])
    {:ok, port} = :inet.port(listener)

    pid =
      ExUnit.Callbacks.start_supervised!(%{
        id: make_ref(),
        start: {GenServer, :start_link, [__MODULE__, {listener, path}]}
      })

    %{pid: pid, url: "http://127.0.0.1:#{port}"}
  end

  @spec set(t(), mode()) :: :ok
  def set(relay, mode), do: GenServer.call(relay.pid, {:set, mode})

  @spec mode(t()) :: mode()
  def mode(relay), do: GenServer.call(relay.pid, :mode)

  @impl true
  def init({listener, path}) do
    relay = self()
    spawn_link(fn -> accept(listener, relay) end)
    {:ok, %{path: path, mode: :open, peers: %{}, deaf: nil}}
  end

  @impl true
  def handle_call({:set, mode}, _from, state) do
    state = if mode == :cut, do: Enum.reduce(Map.keys(state.peers), state, &close(&2, &1)), else: state
    {:reply, :ok, %{state | mode: mode}}
  end

  def handle_call(:mode, _from, state), do: {:reply, state.mode, state}

  @impl true
  def handle_info({:accepted, client}, state) do
    with true <- state.mode != :cut, {:ok, node} <- :gen_tcp.connect({:local, state.path}, 0, [:binary]) do
      :inet.setopts(client, active: true)
      {:noreply, %{state | peers: Map.merge(state.peers, %{client => node, node => client})}}
    else
      _ -> {:noreply, close(state, client)}
    end
  end

  # The answer to a batch ends with `done`; that to a helper has a length, and comes when all is published.
  def handle_info({:tcp, socket, bytes}, %{deaf: socket} = state) do
    is_published = String.contains?(bytes, [~s("done"), "content-length"])
    {:noreply, if(is_published, do: close(%{state | deaf: nil, mode: :open}, socket), else: state)}
  end

  def handle_info({:tcp, socket, bytes}, state) do
    if peer = state.peers[socket], do: :gen_tcp.send(peer, bytes)
    is_chosen = state.mode == :lose_answer and String.starts_with?(bytes, "POST")
    {:noreply, if(is_chosen, do: %{state | deaf: state.peers[socket]}, else: state)}
  end

  def handle_info({:tcp_closed, socket}, state), do: {:noreply, close(state, socket)}
  def handle_info({:tcp_error, socket, _why}, state), do: {:noreply, close(state, socket)}

  defp close(state, socket) do
    both = Enum.filter([socket, state.peers[socket]], & &1)
    Enum.each(both, &:gen_tcp.close/1)
    %{state | peers: Map.drop(state.peers, both)}
  end

  defp accept(listener, relay) do
    with {:ok, client} <- :gen_tcp.accept(listener), :ok <- :gen_tcp.controlling_process(client, relay) do
      send(relay, {:accepted, client})
      accept(listener, relay)
    end
  end
end
