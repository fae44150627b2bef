using System.Buffers.Binary;
using System.Security.Cryptography;

namespace ShardForge.Backup.Sealing;

/// <summary>
/// Decrypts an object in <see cref="SealedFormat"/> as it is read. No byte is returned before its frame is authenticated.
/// </summary>
/// <param name="sealedObject">The encrypted stream, which this stream disposes.</param>
/// <param name="key">The backup's data key.</param>
/// <param name="objectName">The name under which the object was written.</param>
internal sealed class DecryptingStream(Stream sealedObject, BackupKey key, string objectName) : ReadOnlyStream
{
    private readonly byte[] _frame = new byte[SealedFormat.FrameBytesMax + SealedFormat.TagBytes], _plain = new byte[SealedFormat.FrameBytesMax];
    private AesGcm? _cipher;
    private int _at, _end;
    private long _frameCount, _offset;
    private bool _isLast;

    /// <exception cref="CorruptionException">The object is corrupt or was tampered with.</exception>
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (_at == _end && !_isLast)
            await OpenNextAsync(cancellationToken).ConfigureAwait(false);
        int bytes = Math.Min(buffer.Length, _end - _at);
        _plain.AsMemory(_at, bytes).CopyTo(buffer);
        _at += bytes;
        return bytes;
    }

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            _cipher?.Dispose();
            sealedObject.Dispose();
        }

        base.Dispose(disposing);
    }

    private async ValueTask OpenNextAsync(CancellationToken cancellationToken)
    {
        if (_cipher is null)
        {
            byte[] header = new byte[SealedFormat.HeaderBytes];
            await FillAsync(header, cancellationToken).ConfigureAwait(false);
            if (!header.AsSpan().StartsWith(SealedFormat.Magic) || header[4] != SealedFormat.Version)
                throw Damaged("its header is not that of a supported encryption format.");
            _cipher = SealedFormat.OpenCipher(key, objectName, header.AsSpan(5));
        }

        byte[] length = new byte[SealedFormat.LengthBytes];
        await FillAsync(length, cancellationToken).ConfigureAwait(false);
        uint stated = BinaryPrimitives.ReadUInt32LittleEndian(length);
        int bytes = (int)(stated & ~SealedFormat.LastFlag);
        if (bytes > SealedFormat.FrameBytesMax)
            throw Damaged($"a frame says that it has {bytes:N0} bytes.");
        await FillAsync(_frame.AsMemory(0, bytes + SealedFormat.TagBytes), cancellationToken).ConfigureAwait(false);
        Open(length, bytes);
        _isLast = (stated & SealedFormat.LastFlag) != 0;
        if (_isLast && await sealedObject.ReadAsync(new byte[1], cancellationToken).ConfigureAwait(false) != 0)
            throw Damaged("it has extra bytes after its last frame.");
    }

    private void Open(ReadOnlySpan<byte> length, int bytes)
    {
        Span<byte> nonce = stackalloc byte[12];
        SealedFormat.WriteNonce(nonce, _frameCount++);
        try
        {
            _cipher!.Decrypt(nonce, _frame.AsSpan(0, bytes), _frame.AsSpan(bytes, SealedFormat.TagBytes), _plain.AsSpan(0, bytes), length);
        }
        catch (AuthenticationTagMismatchException error)
        {
            throw new CorruptionException(
                objectName, _offset, $"frame {_frameCount:N0} of the encrypted object failed authentication.", error);
        }

        (_at, _end) = (0, bytes);
    }

    private async ValueTask FillAsync(Memory<byte> buffer, CancellationToken cancellationToken)
    {
        if (await sealedObject.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, cancellationToken).ConfigureAwait(false) < buffer.Length)
            throw Damaged("it ends before its last frame.");
        _offset += buffer.Length;
    }

    private CorruptionException Damaged(string what) => new(objectName, _offset, what);
}
