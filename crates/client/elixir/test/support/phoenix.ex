defmodule Bellwether.Test.Phoenix do
  @moduledoc """
  Provides `Phoenix.PubSub`: the real one if the variable `PHOENIX_PUBSUB_EBIN` names the folder of its compiled
  modules, else a stand-in that calls an adapter as `Phoenix.PubSub.Adapter` specifies.
  """

  @stand_in Path.expand("phoenix_stand_in.exs", __DIR__)

  @spec load() :: any()
  def load do
    case System.get_env("PHOENIX_PUBSUB_EBIN") do
      nil -> Code.require_file(@stand_in)
      folder -> Code.prepend_path(folder) && Code.ensure_loaded!(Phoenix.PubSub)
    end
  end
end
