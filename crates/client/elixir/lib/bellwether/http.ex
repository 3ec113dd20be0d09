defmodule Bellwether.HTTP do
  @moduledoc false
  # As much of HTTP/1.1 as a node needs. `:httpc` repeats requests by itself, and so could publish a message twice.

  alias Bellwether.{Address, Error}

  # To connect, to send, and for each part of an answer. A subscription is answered within two seconds.
  @timeout_ms 10_000
  @max_header_bytes 8192
  @max_headers 100
  # Of an answer that is read as a whole. The largest lists an error for each message of a batch.
  @max_body_bytes 4 * 1024 * 1024
  @agent "bellwether-elixir/#{Mix.Project.config()[:version]}"

  @type socket :: :gen_tcp.socket()
  @type request :: {method :: String.t(), path :: String.t(), [{String.t(), String.t()}], body :: iodata()}
  @typedoc "The position in a chunked body: in a line with a size, in a chunk, or at the end."
  @type chunks :: {:size, binary()} | {:data, pos_integer()} | :done

  @spec connect(Address.t(), timeout()) :: {:ok, socket()} | {:error, Error.t()}
  def connect(%Address{host: host, port: port} = address, timeout_ms \\ @timeout_ms) do
    options = [:binary, active: false, buffer: 65_536, send_timeout: @timeout_ms, send_timeout_close: true]
    options = if match?({:local, _}, host), do: options, else: [{:nodelay, true} | options]
    with {:error, why} <- :gen_tcp.connect(host, port, options, timeout_ms), do: {:error, lost(address, why)}
  end

  @doc "Whether an idle connection is still open. A request on one that is not would have an unknown outcome."
  @spec open?(socket()) :: boolean()
  def open?(socket), do: :gen_tcp.recv(socket, 0, 0) == {:error, :timeout}

  @doc "Makes one request on a connection of its own, and returns the JSON of the answer."
  @spec once(Address.t(), request()) :: {:ok, term()} | {:error, Error.t()}
  def once(address, request) do
    with {:ok, socket} <- connect(address) do
      answer = request(socket, address, request)
      :gen_tcp.close(socket)

      with {:ok, status, body} <- answer do
        case JSON.decode(body) do
          {:ok, json} when status == 200 -> {:ok, json}
          _ -> {:error, Error.from_response(status, body)}
        end
      end
    end
  end

  @doc "Makes a request, and waits up to `timeout_ms` for the start of the answer."
  @spec request(socket(), Address.t(), request(), timeout()) :: {:ok, pos_integer(), binary()} | {:error, Error.t()}
  def request(socket, address, request, timeout_ms \\ @timeout_ms) do
    with {:ok, status, length} <- ask(socket, address, request, timeout_ms),
         {:ok, body} <- body(socket, address, length),
         do: {:ok, status, body}
  end

  @doc "Asks for an endless answer. The caller reads it from the socket, and passes it through `unchunk/2`."
  @spec stream(socket(), Address.t(), String.t()) :: {:ok, chunks()} | {:error, Error.t()}
  def stream(socket, address, path) do
    case ask(socket, address, {"GET", path, [], ""}, @timeout_ms) do
      {:ok, 200, :chunked} ->
        {:ok, {:size, ""}}

      {:ok, status, length} ->
        with {:ok, body} <- body(socket, address, length), do: {:error, Error.from_response(status, body)}

      {:error, error} ->
        {:error, error}
    end
  end

  @doc "Takes the content out of the next bytes of a chunked body."
  @spec unchunk(chunks(), binary()) :: {:ok, iodata(), chunks()} | :error
  def unchunk(chunks, bytes), do: unchunk(chunks, bytes, [])

  defp unchunk(chunks, bytes, content) when bytes == "" or chunks == :done, do: {:ok, content, chunks}

  defp unchunk({:data, left}, bytes, content) do
    case bytes do
      <<data::binary-size(^left), rest::binary>> -> unchunk({:size, ""}, rest, [content, data])
      _ -> {:ok, [content, bytes], {:data, left - byte_size(bytes)}}
    end
  end

  defp unchunk({:size, start}, bytes, content) do
    line = if start == "", do: bytes, else: start <> bytes

    case :binary.split(line, "\r\n") do
      # The end of the chunk before.
      ["", rest] -> unchunk({:size, ""}, rest, content)
      ["0", "\r\n" <> _] -> {:ok, content, :done}
      ["0", rest] when rest in ["", "\r"] -> {:ok, content, {:size, line}}
      [size, rest] when byte_size(size) <= 16 -> unchunk_data(Integer.parse(size, 16), rest, content)
      [_] when byte_size(line) <= 17 -> {:ok, content, {:size, line}}
      _ -> :error
    end
  end

  defp unchunk_data({size, ""}, bytes, content) when size > 0, do: unchunk({:data, size}, bytes, content)
  defp unchunk_data(_size, _bytes, _content), do: :error

  @doc "The error for a connection that cannot be made, or has ended."
  @spec lost(Address.t(), term()) :: Error.t()
  def lost(address, why) do
    words =
      case why do
        :closed -> "it has closed the connection"
        :timeout -> "it does not answer"
        :bad_answer -> "the answer is not that of a node"
        posix -> :inet.format_error(posix)
      end

    Error.new(:unreachable, "no connection to the node at #{inspect(address.text)}: #{words}")
  end

  defp ask(socket, address, {method, path, headers, body}, timeout_ms) do
    with {:ok, token} <- Address.token(address) do
      length = Integer.to_string(IO.iodata_length(body))
      headers = [{"host", address.authority}, {"user-agent", @agent}, {"content-length", length} | headers]
      headers = if token, do: [{"authorization", "Bearer " <> token} | headers], else: headers
      lines = for {name, value} <- headers, do: [name, ": ", value, "\r\n"]
      # If the node refuses the request before it has read all of it, sending fails, but the answer says why.
      _ = :gen_tcp.send(socket, [method, " ", path, " HTTP/1.1\r\n", lines, "\r\n", body])

      with :ok <- :inet.setopts(socket, packet: :http_bin, packet_size: @max_header_bytes),
           {:ok, {:http_response, _version, status, _words}} <- :gen_tcp.recv(socket, 0, timeout_ms),
           {:ok, length} <- headers(socket, 0, @max_headers),
           :ok <- :inet.setopts(socket, packet: :raw, packet_size: 0) do
        {:ok, status, length}
      else
        {:error, why} -> {:error, lost(address, why)}
        {:ok, _other} -> {:error, lost(address, :bad_answer)}
      end
    end
  end

  defp headers(_socket, _length, 0), do: {:error, :bad_answer}

  defp headers(socket, length, left) do
    case :gen_tcp.recv(socket, 0, @timeout_ms) do
      {:ok, :http_eoh} ->
        {:ok, length}

      {:ok, {:http_header, _, :"Transfer-Encoding", _, "chunked"}} ->
        headers(socket, :chunked, left - 1)

      {:ok, {:http_header, _, :"Content-Length", _, text}} ->
        case Integer.parse(text) do
          {bytes, ""} when bytes in 0..@max_body_bytes -> headers(socket, bytes, left - 1)
          _ -> {:error, :bad_answer}
        end

      {:ok, {:http_header, _, _, _, _}} ->
        headers(socket, length, left - 1)

      other ->
        other
    end
  end

  defp body(socket, address, length) do
    read =
      case length do
        0 -> {:ok, ""}
        :chunked -> chunked_body(socket, {:size, ""}, "")
        bytes -> :gen_tcp.recv(socket, bytes, @timeout_ms)
      end

    with {:error, why} <- read, do: {:error, lost(address, why)}
  end

  defp chunked_body(_socket, :done, body), do: {:ok, body}
  defp chunked_body(_socket, _chunks, body) when byte_size(body) > @max_body_bytes, do: {:error, :bad_answer}

  defp chunked_body(socket, chunks, body) do
    with {:ok, bytes} <- :gen_tcp.recv(socket, 0, @timeout_ms) do
      case unchunk(chunks, bytes) do
        {:ok, content, chunks} -> chunked_body(socket, chunks, body <> IO.iodata_to_binary(content))
        :error -> {:error, :bad_answer}
      end
    end
  end
end
