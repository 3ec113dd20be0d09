defmodule Bellwether.Test.Host do
  @moduledoc "A second VM, which is controlled over its standard input: it has no distribution, and so no cookie."

  @spec start() :: pid()
  def start do
    paths = Enum.flat_map(:code.get_path(), &[~c"-pa", &1])

    {:ok, host, _name} =
      :peer.start_link(%{connection: :standard_io, args: ~w(+sbwt none +S 1)c ++ paths, wait_boot: 60_000})

    {:ok, _} = :peer.call(host, :application, :ensure_all_started, [:bellwether], 60_000)
    run(host, "Logger.configure(level: :error); Bellwether.Test.Phoenix.load(); :ok")
    host
  end

  @doc "Runs source text, so that its atoms exist only there. What it starts stays."
  @spec run(pid(), String.t(), keyword()) :: term()
  def run(host, source, binding \\ []), do: :peer.call(host, __MODULE__, :evaluate, [source, binding], 60_000)

  @doc false
  @spec evaluate(String.t(), keyword()) :: term()
  def evaluate(source, binding) do
    {result, _binding} = Code.eval_string(source, binding)
    {:links, links} = Process.info(self(), :links)
    for pid <- links, is_pid(pid), do: Process.unlink(pid)
    result
  end
end
