using System.Buffers.Binary;
using System.Security.Cryptography;

namespace ShardForge.Backup.Sealing;

/// <summary>
/// A forward-only stream that reads plaintext from another stream and returns it encrypted in <see cref="SealedFormat"/>.
/// </summary>
internal sealed class EncryptingStream : ReadOnlyStream
{
    private readonly Stream _plain;
    private readonly AesGcm _cipher;
    private readonly byte[] _frame = new byte[SealedFormat.LengthBytes + SealedFormat.FrameBytesMax + SealedFormat.TagBytes];
    private byte[] _read = new byte[SealedFormat.FrameBytesMax], _next = new byte[SealedFormat.FrameBytesMax];
    private int _at, _end, _nextBytes = -1;
    private long _frameCount;
    private bool _isLast;

    /// <param name="plain">The plaintext, which is read to its end and left open.</param>
    /// <param name="key">The backup's data key.</param>
    /// <param name="objectName">The name under which the object will be read.</param>
    public EncryptingStream(Stream plain, BackupKey key, string objectName)
    {
        _plain = plain;
        SealedFormat.Magic.CopyTo(_frame);
        _frame[4] = SealedFormat.Version;
        Span<byte> random = _frame.AsSpan(5, SealedFormat.RandomBytes);
        RandomNumberGenerator.Fill(random);
        _cipher = SealedFormat.OpenCipher(key, objectName, random);
        _end = SealedFormat.HeaderBytes;
    }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (_at == _end && !_isLast)
            await SealNextAsync(cancellationToken).ConfigureAwait(false);
        int bytes = Math.Min(buffer.Length, _end - _at);
        _frame.AsMemory(_at, bytes).CopyTo(buffer);
        _at += bytes;
        return bytes;
    }

    protected override void Dispose(bool disposing)
    {
        if (disposing)
            _cipher.Dispose();
        base.Dispose(disposing);
    }

    // Reads one frame ahead, because the last frame must be marked as the last.
    private async ValueTask SealNextAsync(CancellationToken cancellationToken)
    {
        if (_nextBytes < 0)
            _nextBytes = await FillAsync(_next, cancellationToken).ConfigureAwait(false);
        (_read, _next) = (_next, _read);
        int bytes = _nextBytes;
        _nextBytes = bytes < _read.Length ? 0 : await FillAsync(_next, cancellationToken).ConfigureAwait(false);
        _isLast = _nextBytes == 0;
        Invariant.Check(_isLast || bytes == SealedFormat.FrameBytesMax);
        Span<byte> length = _frame.AsSpan(0, SealedFormat.LengthBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(length, (uint)bytes | (_isLast ? SealedFormat.LastFlag : 0));
        Span<byte> nonce = stackalloc byte[12];
        SealedFormat.WriteNonce(nonce, _frameCount++);
        int tagAt = SealedFormat.LengthBytes + bytes;
        _cipher.Encrypt(
            nonce, _read.AsSpan(0, bytes), _frame.AsSpan(SealedFormat.LengthBytes, bytes), _frame.AsSpan(tagAt, SealedFormat.TagBytes),
            length);
        (_at, _end) = (0, tagAt + SealedFormat.TagBytes);
    }

    private ValueTask<int> FillAsync(byte[] buffer, CancellationToken cancellationToken) =>
        _plain.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, cancellationToken);
}
