using System.Buffers.Binary;
using System.Security.Cryptography;
using static ShardForge.Common.SealedLayout;

namespace ShardForge.Common;

/// <summary>Seals and opens the pages of one file. Thread-safe.</summary>
/// <remarks>An <see cref="AesGcm"/> serves one thread at a time, and a new one costs as much as a page, so a few are kept.</remarks>
internal sealed class PageCipher(DataKey dataKey, ReadOnlySpan<byte> header) : IDisposable
{
    private const int IdleCount = 8;

    private readonly byte[] _key = dataKey.Derive(header[..HeaderUsedBytes]);
    private readonly AesGcm?[] _idle = new AesGcm?[IdleCount];

    public DataKey DataKey => dataKey;

    /// <summary>Encrypts the data of a page into <paramref name="stored"/>, which is longer by <see cref="Overhead"/>.</summary>
    public void Seal(long page, ReadOnlySpan<byte> nonce, ReadOnlySpan<byte> data, Span<byte> stored)
    {
        Span<byte> text = stored[NonceBytes..^TagBytes];
        nonce.CopyTo(stored);
        data.CopyTo(text);
        BinaryPrimitives.WriteUInt32LittleEndian(text[^NumberBytes..], unchecked((uint)page));
        AesGcm cipher = Take();
        cipher.Encrypt(nonce, text, text, stored[^TagBytes..]);
        Return(cipher);
    }

    /// <summary>Decrypts a stored page in place. Returns false if it fails its tag, or belongs at another place of the file.</summary>
    public bool TryOpen(long page, Span<byte> stored)
    {
        // A preallocated page is found here without the cost of an exception.
        if (!stored[..NonceBytes].ContainsAnyExcept((byte)0))
            return false;
        Span<byte> text = stored[NonceBytes..^TagBytes];
        AesGcm cipher = Take();
        try
        {
            cipher.Decrypt(stored[..NonceBytes], text, stored[^TagBytes..], text);
            return BinaryPrimitives.ReadUInt32LittleEndian(text[^NumberBytes..]) == unchecked((uint)page);
        }
        catch (AuthenticationTagMismatchException)
        {
            return false;
        }
        finally
        {
            Return(cipher);
        }
    }

    /// <summary>Frees the idle ciphers. A read that is still under way can go on.</summary>
    public void Dispose()
    {
        for (int i = 0; i < _idle.Length; i++)
            Interlocked.Exchange(ref _idle[i], null)?.Dispose();
    }

    private AesGcm Take()
    {
        for (int i = 0; i < _idle.Length; i++)
        {
            if (_idle[i] is not null && Interlocked.Exchange(ref _idle[i], null) is { } idle)
                return idle;
        }

        return new AesGcm(_key, TagBytes);
    }

    private void Return(AesGcm cipher)
    {
        for (int i = 0; i < _idle.Length; i++)
        {
            if (_idle[i] is null && Interlocked.CompareExchange(ref _idle[i], cipher, null) is null)
                return;
        }

        cipher.Dispose();
    }
}
