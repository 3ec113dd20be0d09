defmodule Bellwether.MixProject do
  use Mix.Project

  def project do
    [
      app: :bellwether,
      version: "0.10.0",
      description: "Phoenix.PubSub and the helpers of ExESDB on a Bellwether mesh",
      elixir: "~> 1.18",
      elixirc_paths: if(Mix.env() == :test, do: ["lib", "test/support"], else: ["lib"])
    ]
  end

  def application do
    [mod: {Bellwether.Application, []}, extra_applications: [:crypto, :logger]]
  end
end
