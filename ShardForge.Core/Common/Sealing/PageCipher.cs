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

    /// <summary>Encrypts the data of a page into <paramref name="stored"/>, which is longer by the nonce and the tag.</summary>
    public void Seal(long page, ReadOnlySpan<byte> nonce, ReadOnlySpan<byte> data, Span<byte> stored)
    {
        Span<byte> number = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(number, page);
        nonce.CopyTo(stored);
        AesGcm cipher = Take();
        cipher.Encrypt(nonce, data, stored[NonceBytes..^TagBytes], stored[^TagBytes..], number);
        Return(cipher);
    }

    /// <summary>
    /// Decrypts a stored page, which may be done in place. If it fails its tag, the data is zeros and the result is false.
    /// </summary>
    public bool TryOpen(long page, ReadOnlySpan<byte> stored, Span<byte> data)
    {
        if (!stored[..NonceBytes].ContainsAnyExcept((byte)0))
        {
            // The page is preallocated, which is found here without the cost of an exception.
            data.Clear();
            return false;
        }

        Span<byte> number = stackalloc byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(number, page);
        AesGcm cipher = Take();
        try
        {
            cipher.Decrypt(stored[..NonceBytes], stored[NonceBytes..^TagBytes], stored[^TagBytes..], data, number);
            return true;
        }
        catch (AuthenticationTagMismatchException)
        {
            data.Clear();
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
