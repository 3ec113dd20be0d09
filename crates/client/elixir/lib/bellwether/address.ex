defmodule Bellwether.Address do
  @moduledoc false
  # Where the node listens, and the token that it is shown.

  alias Bellwether.Error

  @default "http://127.0.0.1:7480"
  # Of a path in `sockaddr_un` on Linux.
  @max_path_bytes 107
  @max_token_bytes 8192

  @derive {Inspect, only: [:text]}
  @enforce_keys [:text, :host, :port, :authority, :token]
  defstruct @enforce_keys

  @type t :: %__MODULE__{
          text: String.t(),
          host: {:local, String.t()} | :inet.ip_address() | charlist(),
          port: :inet.port_number(),
          authority: String.t(),
          token: nil | {:text, String.t()} | {:file, String.t()}
        }

  @doc "Reads `node`, `token` and `token_file` from the options, else the configuration, else the environment."
  @spec new!(keyword()) :: t()
  def new!(options) do
    sources = [options, Application.get_all_env(:bellwether), environment()]
    text = Enum.find_value(sources, @default, & &1[:node])
    {host, port, authority} = parse!(if is_binary(text), do: String.trim(text), else: text)

    address = %__MODULE__{
      text: text,
      host: host,
      port: port,
      authority: authority,
      token: Enum.find_value(sources, &token!/1)
    }

    case token(address) do
      {:ok, _token} -> address
      {:error, error} -> raise ArgumentError, error.message
    end
  end

  @doc "The address in the configuration, else in the environment, else the default."
  @spec configured() :: {:ok, t()} | {:error, Error.t()}
  def configured do
    {:ok, new!([])}
  rescue
    error in ArgumentError -> {:error, Error.new(:bad_configuration, error.message)}
  end

  @doc "The token, if there is one. A file is read each time, so that the token can be renewed."
  @spec token(t()) :: {:ok, String.t() | nil} | {:error, Error.t()}
  def token(%__MODULE__{token: nil}), do: {:ok, nil}
  def token(%__MODULE__{token: {:text, text}}), do: clean(text, "the token")

  def token(%__MODULE__{token: {:file, path}}) do
    case File.read(path) do
      {:ok, text} ->
        clean(text, "the token file #{inspect(path)}")

      {:error, why} ->
        {:error, Error.new(:no_token, "cannot read the token file #{inspect(path)}: #{:file.format_error(why)}")}
    end
  end

  defp environment do
    for {key, name} <- [node: "BELLWETHER_NODE", token: "BELLWETHER_TOKEN", token_file: "BELLWETHER_TOKEN_FILE"],
        value = System.get_env(name),
        value != "",
        do: {key, value}
  end

  defp parse!("unix:" <> path) when byte_size(path) in 1..@max_path_bytes, do: {{:local, path}, 0, "localhost"}

  defp parse!("unix:" <> path) do
    raise ArgumentError,
          "the path of a socket has 1 to #{@max_path_bytes} bytes, but #{inspect(path)} has #{byte_size(path)}"
  end

  defp parse!(text) do
    case is_binary(text) && URI.new(text) do
      {:ok, %URI{scheme: "http", userinfo: nil, host: host, port: port, path: path, query: nil, fragment: nil}}
      when host not in [nil, ""] and port in 1..65_535 and path in [nil, "/"] ->
        case :inet.parse_strict_address(String.to_charlist(host)) do
          {:ok, ip} when tuple_size(ip) == 8 -> {ip, port, "[#{host}]:#{port}"}
          {:ok, ip} -> {ip, port, "#{host}:#{port}"}
          {:error, _} -> {String.to_charlist(host), port, "#{host}:#{port}"}
        end

      _ ->
        raise ArgumentError, explain(text)
    end
  end

  # Prints neither a password nor a query, which may have a token.
  defp explain(text) do
    if is_binary(text) and String.contains?(text, "@") do
      "the address of the node cannot have a user or password; use the option :token_file"
    else
      shown = if is_binary(text), do: String.replace(text, ~r/\?.*/s, "?…"), else: text

      "the node is at \"http://HOST:PORT\" or \"unix:PATH\" on this host, such as #{inspect(@default)}, " <>
        "not at #{inspect(shown)}"
    end
  end

  defp token!(source) do
    case {source[:token], source[:token_file]} do
      {nil, nil} -> nil
      {text, nil} when is_binary(text) -> {:text, text}
      {nil, path} when is_binary(path) -> {:file, path}
      _ -> raise ArgumentError, "give either :token or :token_file, as a string"
    end
  end

  # Editors and shells add a byte order mark and line ends; PowerShell writes UTF-16.
  defp clean(saved, place) do
    {encoding, mark_bytes} = :unicode.bom_to_encoding(saved)
    text = binary_slice(saved, mark_bytes..-1//1)
    text = if mark_bytes > 0, do: :unicode.characters_to_binary(text, encoding), else: text
    token = if is_binary(text), do: String.trim(text), else: ""

    if byte_size(token) in 1..@max_token_bytes and Enum.all?(:binary.bin_to_list(token), &(&1 in ?!..?~)) do
      {:ok, token}
    else
      {:error, Error.new(:no_token, "#{place} must be one line, as `bellwether token new` prints it")}
    end
  end
end
