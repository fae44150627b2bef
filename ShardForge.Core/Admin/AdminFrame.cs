using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace ShardForge.Admin;

/// <summary>A message of the admin protocol, between an admin client and a node.</summary>
/// <remarks><code>
/// frame | length 4 | version 1 | kind 1 | JSON, UTF-8 |          the length counts the bytes after it, little-endian
///
/// client: request ─→      node: part ... part, then answer; or failure ─→      client: the next request
/// </code>
/// Frames travel over a local pipe or TLS, so they need no checksum. A request sent before the previous answer is complete runs afterwards.
/// Closing the connection cancels the running request.
/// <para>The only version is 1. Other versions and unknown kinds are rejected.</para>
/// </remarks>
internal readonly record struct AdminFrame(AdminFrameKind Kind, ReadOnlyMemory<byte> Body)
{
    /// <summary>The frame size limit, which leaves room for the largest value in Base64.</summary>
    public const int BytesMax = 96 * 1024 * 1024;

    private const int LengthBytes = 4, HeadBytes = 2, FirstBytes = 64 * 1024;
    private const byte Version = 1;

    public static AdminFrame Of(AdminFrameKind kind, object message, JsonTypeInfo type) =>
        new(kind, JsonSerializer.SerializeToUtf8Bytes(message, type));

    public async ValueTask WriteAsync(Stream stream, CancellationToken cancellationToken)
    {
        if (Body.Length + HeadBytes > BytesMax)
            throw new LimitExceededException(nameof(BytesMax), BytesMax, Body.Length + HeadBytes,
                $"A message of {Body.Length:N0} bytes is over the limit of {BytesMax:N0} of an administrator's connection.");
        byte[] bytes = new byte[LengthBytes + HeadBytes + Body.Length];
        BinaryPrimitives.WriteInt32LittleEndian(bytes, HeadBytes + Body.Length);
        bytes[LengthBytes] = Version;
        bytes[LengthBytes + 1] = (byte)Kind;
        Body.CopyTo(bytes.AsMemory(LengthBytes + HeadBytes));
        await stream.WriteAsync(bytes, cancellationToken).ConfigureAwait(false);
        await stream.FlushAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Reads the next frame, or returns null if the other side has closed the connection.</summary>
    /// <param name="stream">The stream to read from.</param>
    /// <param name="began">Called when the first bytes arrive, so that the caller can start a timeout for the rest.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="InvalidDataException">The length or version is invalid.</exception>
    public static async ValueTask<AdminFrame?> ReadAsync(Stream stream, Action? began, CancellationToken cancellationToken)
    {
        byte[] head = new byte[LengthBytes + HeadBytes];
        int read = await stream.ReadAsync(head, cancellationToken).ConfigureAwait(false);
        if (read == 0)
            return null;
        began?.Invoke();
        await stream.ReadExactlyAsync(head.AsMemory(read), cancellationToken).ConfigureAwait(false);
        int length = BinaryPrimitives.ReadInt32LittleEndian(head) - HeadBytes;
        if (length is < 0 or > BytesMax)
            throw new InvalidDataException($"An admin message claims to have {length:N0} bytes; at most {BytesMax:N0} are allowed.");
        if (head[LengthBytes] != Version)
            throw new InvalidDataException($"A message of version {head[LengthBytes]}; this build speaks version {Version}.");

        // The buffer grows with the bytes received, so that a false length cannot force a large allocation.
        byte[] body = new byte[Math.Min(length, FirstBytes)];
        for (int at = 0; at < length; at = body.Length)
        {
            if (at > 0)
                Array.Resize(ref body, (int)Math.Min(length, 2L * body.Length));
            await stream.ReadExactlyAsync(body.AsMemory(at), cancellationToken).ConfigureAwait(false);
        }

        return new AdminFrame((AdminFrameKind)head[LengthBytes + 1], body);
    }

    /// <exception cref="InvalidDataException">The body is not JSON of the expected type.</exception>
    public T Read<T>(JsonTypeInfo<T> type)
    {
        try
        {
            return JsonSerializer.Deserialize(Body.Span, type) ?? throw new InvalidDataException("An admin message is empty.");
        }
        catch (JsonException error)
        {
            throw new InvalidDataException($"An admin message is not understood; the builds may differ: {error.Message}", error);
        }
    }
}

/// <summary>The kinds of admin frame. The numbers are sent on the wire and must never be reused.</summary>
internal enum AdminFrameKind : byte
{
    None = 0,
    Request = 1,

    /// <summary>A partial result, such as scan entries or progress; more frames follow.</summary>
    Part = 2,

    /// <summary>The last frame of a successful reply.</summary>
    Answer = 3,
    Failure = 4,

    /// <summary>
    /// The first frame of a connection over which the client lends an object store; it carries the store's id (<see cref="LentStore"/>).
    /// </summary>
    Store = 5,
    StoreCall = 6,

    /// <summary>Raw bytes of an object, instead of JSON.</summary>
    StoreBytes = 7,
    StoreReply = 8,
}
