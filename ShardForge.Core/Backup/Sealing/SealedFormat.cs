using System.Buffers.Binary;
using System.Security.Cryptography;

namespace ShardForge.Backup.Sealing;

/// <summary>The format of an encrypted object: AES-GCM frames of at most 1 MiB, each with an authentication tag.</summary>
/// <remarks><code>
/// object | magic 4 "SFBE" | version 1 | random 16 | frame | frame | … |
/// frame  | length 4, the highest bit marks the last frame | encrypted bytes | tag 16 |          little-endian
///   key    derived from the object's name and the random bytes; it is never reused, so a counter is a safe nonce
///   nonce  | number of the frame 8 | zeros 4 |; the length is authenticated with the frame
/// </code>
/// Decryption fails if a frame is changed, missing, repeated or reordered, or if the object is truncated. The only format version is 1.
/// </remarks>
internal static class SealedFormat
{
    public const int HeaderBytes = 4 + 1 + RandomBytes, FrameBytesMax = 1024 * 1024, TagBytes = 16, LengthBytes = 4, RandomBytes = 16;
    public const byte Version = 1;
    public const uint LastFlag = 1u << 31;

    public static ReadOnlySpan<byte> Magic => "SFBE"u8;

    public static AesGcm OpenCipher(BackupKey key, string objectName, ReadOnlySpan<byte> random) =>
        new(key.Of($"{objectName}\n{Convert.ToHexString(random)}"), TagBytes);

    public static void WriteNonce(Span<byte> nonce, long frame)
    {
        nonce.Clear();
        BinaryPrimitives.WriteInt64LittleEndian(nonce, frame);
    }
}
