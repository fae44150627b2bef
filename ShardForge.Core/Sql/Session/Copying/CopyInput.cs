using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Buffers the COPY FROM bytes that have arrived but are not parsed yet. Text is converted to UTF-8 on arrival.</summary>
/// <remarks>Length fields in the data are not trusted: the buffer grows only as bytes actually arrive.</remarks>
internal sealed class CopyInput(ICopyChannel channel, CopyOptions options)
{
    // A value may be 64 MiB long, which doubles when it is written as hexadecimal text.
    public const int RowBytesMax = 544 * 1024 * 1024;

    private const int StepBytesMax = 256 * 1024;

    private readonly Decoder? _decoder =
        options.IsUtf8 || options.IsBinary ? null : ServerEncoding.Find(options.EncodingName, "source").GetDecoder();

    private ReadOnlyMemory<byte> _received;
    private byte[] _buffer = [];
    private int _start;
    private int _end;

    public ReadOnlySpan<byte> Bytes => _buffer.AsSpan(_start, _end - _start);

    /// <summary>Whether the end of the input has been reached.</summary>
    public bool IsComplete { get; private set; }

    public long ConsumedBytes { get; private set; }

    public void Consume(int count)
    {
        _start += count;
        ConsumedBytes += count;
    }

    /// <summary>Receives more bytes. Call it when <see cref="Bytes"/> holds less than a whole row.</summary>
    public async ValueTask FillAsync(CancellationToken cancellationToken)
    {
        if (_end - _start > RowBytesMax)
            throw RowTooLong();
        if (_received.IsEmpty)
            _received = await channel.ReadAsync(cancellationToken).ConfigureAwait(false);
        IsComplete = _received.IsEmpty;
        ReadOnlySpan<byte> step = _received.Span[..Math.Min(_received.Length, StepBytesMax)];

        // Text is converted line by line, so that an error has the number of its line. No multi-byte character contains a line feed.
        if (_decoder is not null && step.IndexOf((byte)'\n') is >= 0 and int last)
            step = step[..(last + 1)];
        _received = _received[step.Length..];
        Append(_decoder is null ? step : ToUtf8(step, _decoder));
    }

    private byte[] ToUtf8(ReadOnlySpan<byte> bytes, Decoder decoder)
    {
        try
        {
            char[] text = new char[decoder.GetCharCount(bytes, IsComplete)];
            decoder.GetChars(bytes, text, IsComplete);
            return Encoding.UTF8.GetBytes(text);
        }
        catch (DecoderFallbackException error)
        {
            throw ServerEncoding.Invalid(options.EncodingName, error);
        }
    }

    public static SqlException RowTooLong() => new(SqlState.LimitExceeded, $"a row of COPY is longer than {RowBytesMax} bytes");

    private void Append(ReadOnlySpan<byte> bytes)
    {
        if (_buffer.Length - _end < bytes.Length)
        {
            int needed = Bytes.Length + bytes.Length;
            byte[] target = needed <= _buffer.Length ? _buffer : new byte[needed + (needed / 2)];
            Bytes.CopyTo(target);
            (_buffer, _start, _end) = (target, 0, _end - _start);
        }

        bytes.CopyTo(_buffer.AsSpan(_end));
        _end += bytes.Length;
    }
}
