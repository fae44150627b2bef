using System.Buffers.Binary;
using System.IO.Compression;
using System.Security.Cryptography;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>Writes and reads OpenPGP messages (RFC 4880) that are encrypted with AES and a password.</summary>
/// <remarks><code>
/// packet 3    version 4 | cipher | how the key is derived: mode, hash, salt, count | a session key, encrypted (optional)
/// packet 18   version 1 | encrypted in CFB mode: 16 random bytes | their last two again | content | D3 14 | SHA-1 of all that
/// content     packet 11: kind (b, t, u) | length of a name | name | time | data        or packet 8: method | packet 11, compressed
/// </code></remarks>
internal static class PgpMessages
{
    private const int KeyTag = 3, CompressedTag = 8, UnprotectedTag = 9, LiteralTag = 11, ProtectedTag = 18;
    private const int Aes128 = 7, Aes256 = 9, BlockBytes = 16, PrefixBytes = BlockBytes + 2, SaltBytes = 8, DigestBytes = 20;
    private const int ExpandedBytesMax = 256 * 1024 * 1024;

    // New messages derive their key from 131,072 bytes of salt and password under SHA-1.
    private const byte Iterated = 3, Sha1 = 2, CodedCount = 0x70;

    private static SqlException Corrupt() => new(SqlState.ExternalRoutineError, "Wrong key or corrupt data");

    /// <summary>Returns the cipher, the compression method, and whether text is marked as UTF-8.</summary>
    public static (int Cipher, int Compression, bool IsUnicode) CheckOptions(string options)
    {
        (int cipher, int compression, bool isUnicode) = (Aes128, 0, false);
        foreach (string option in options.ToUpperInvariant()
            .Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            switch (option.Split('=', StringSplitOptions.TrimEntries))
            {
                case ["CIPHER-ALGO", ("AES" or "AES128" or "AES192" or "AES256") and var name]:
                    cipher = name == "AES256" ? Aes256 : name == "AES192" ? Aes128 + 1 : Aes128;
                    break;
                case ["COMPRESS-ALGO", [>= '0' and <= '2' and var method]]:
                    compression = method - '0';
                    break;
                case ["UNICODE-MODE", ("0" or "1") and var flag]:
                    isUnicode = flag == "1";
                    break;
                case ["COMPRESS-LEVEL", [>= '1' and <= '9']] or ["S2K-MODE", "3"] or ["S2K-DIGEST-ALGO", "SHA1"]
                    or ["CONVERT-CRLF" or "DISABLE-MDC" or "SESS-KEY", "0"]:
                    break;
                case ["CIPHER-ALGO" or "COMPRESS-ALGO" or "COMPRESS-LEVEL" or "CONVERT-CRLF" or "DISABLE-MDC" or "SESS-KEY"
                    or ['S', '2', 'K', '-', ..], _]:
                    throw SqlException.NotSupported($"The option {option} of pgcrypto");
                default:
                    throw new SqlException(SqlState.ExternalRoutineError, "Illegal argument to function");
            }
        }

        return (cipher, compression, isUnicode);
    }

    public static byte[] Encrypt(byte[] data, string password, bool isText, string options)
    {
        (int cipher, int compression, bool isUnicode) = CheckOptions(options);
        byte[] content = Packet(LiteralTag, [(byte)(!isText ? 'b' : isUnicode ? 'u' : 't'), 0, 0, 0, 0, 0, .. data]);
        if (compression != 0)
            content = Packet(CompressedTag, [(byte)compression, .. Compress(content, compression)]);
        byte[] random = RandomNumberGenerator.GetBytes(BlockBytes);
        byte[] plain = [.. random, .. random[^2..], .. content, 0xD3, DigestBytes];
        byte[] header = [4, (byte)cipher, Iterated, Sha1, .. RandomNumberGenerator.GetBytes(SaltBytes), CodedCount];
        byte[] encrypted = Transform([.. plain, .. Digest(plain)], DeriveKey(header, password), encrypts: true);
        return [.. Packet(KeyTag, header), .. Packet(ProtectedTag, [1, .. encrypted])];
    }

    public static byte[] Decrypt(ReadOnlySpan<byte> message, string password, bool wantsText)
    {
        if (ReadPacket(ref message) is not (KeyTag, var header))
            throw Corrupt();
        byte[] key = DeriveKey(header, password);
        (int tag, byte[] body) = ReadPacket(ref message);
        if (tag == UnprotectedTag)
            throw SqlException.NotSupported("An OpenPGP message without integrity protection");
        if (tag != ProtectedTag || body is not [1, ..] || body.Length < 1 + PrefixBytes + 2 + DigestBytes || !message.IsEmpty)
            throw Corrupt();
        byte[] plain = Transform(body[1..], key, encrypts: false);
        if (!CryptographicOperations.FixedTimeEquals(Digest(plain.AsSpan(..^DigestBytes)), plain.AsSpan(^DigestBytes..)))
            throw Corrupt();
        ReadOnlySpan<byte> content = plain.AsSpan(PrefixBytes..^(2 + DigestBytes));
        (tag, body) = ReadPacket(ref content);
        if (tag == CompressedTag)
        {
            content = Expand(body);
            (tag, body) = ReadPacket(ref content);
        }

        return tag != LiteralTag || body.Length < 2 || body.Length < 6 + body[1] ? throw Corrupt()
            : wantsText && body[0] == 'b' ? throw new SqlException(SqlState.ExternalRoutineError, "Not text data")
            : body[(6 + body[1])..];
    }

    private static byte[] Digest(ReadOnlySpan<byte> bytes) => CryptographicOperations.HashData(HashAlgorithmName.SHA1, bytes);

    private static int KeyBytesOf(int cipher) => cipher is >= Aes128 and <= Aes256 ? 16 + (8 * (cipher - Aes128))
        : throw (cipher is >= 1 and <= 10 ? SqlException.NotSupported("A cipher other than AES in pgcrypto") : Corrupt());

    /// <summary>Returns the key of the data. The password gives it, or else the key with which it is encrypted in the packet.</summary>
    private static byte[] DeriveKey(byte[] header, string password)
    {
        int end = header is [4, _, 0 or 1 or Iterated, _, ..]
            ? 4 + (header[2] == 0 ? 0 : SaltBytes) + (header[2] / Iterated) : int.MaxValue;
        if (header.Length < end)
            throw Corrupt();
        HashAlgorithmName name = new(header[3] switch
        {
            1 => "MD5",
            Sha1 => "SHA1",
            8 => "SHA256",
            9 => "SHA384",
            10 => "SHA512",
            _ => throw Corrupt(),
        });
        byte[] input = [.. header[4..Math.Min(end, 4 + SaltBytes)], .. Texts.ToUtf8(password)];
        int total = Math.Max(input.Length, header[2] == Iterated ? (16 + (header[end - 1] & 15)) << ((header[end - 1] >> 4) + 6) : 0);
        byte[] chunk = [.. Enumerable.Repeat(input, 1 + (4096 / Math.Max(input.Length, 1))).SelectMany(static each => each)];
        using IncrementalHash hash = IncrementalHash.CreateHash(name);
        byte[] key = [];
        for (int round = 0; key.Length < KeyBytesOf(header[1]); round++)
        {
            hash.AppendData(new byte[round]);
            for (int left = total; left > 0; left -= chunk.Length)
            {
                Interrupts.Check();
                hash.AppendData(chunk, 0, Math.Min(left, chunk.Length));
            }

            key = [.. key, .. hash.GetHashAndReset()];
        }

        key = key[..KeyBytesOf(header[1])];
        return header.Length == end ? key
            : Transform(header[end..], key, encrypts: false) is [>= Aes128 and <= Aes256 and var cipher, .. var session]
                && session.Length == KeyBytesOf(cipher) ? session : throw Corrupt();
    }

    /// <remarks>CFB is a stream mode, so the filling of the last block can be cut off again.</remarks>
    private static byte[] Transform(byte[] data, byte[] key, bool encrypts)
    {
        using Aes aes = Aes.Create();
        aes.Key = key;
        (byte[] blocks, byte[] vector) = ([.. data, .. new byte[BlockBytes - (data.Length % BlockBytes)]], new byte[BlockBytes]);
        return (encrypts ? aes.EncryptCfb(blocks, vector, PaddingMode.None, BlockBytes * 8)
            : aes.DecryptCfb(blocks, vector, PaddingMode.None, BlockBytes * 8))[..data.Length];
    }

    private static byte[] Packet(int tag, byte[] body)
    {
        byte[] length = body.Length < 192 ? [(byte)body.Length] : [0xFF, 0, 0, 0, 0];
        if (length.Length > 1)
            BinaryPrimitives.WriteInt32BigEndian(length.AsSpan(1), body.Length);
        return [(byte)(0xC0 | tag), .. length, .. body];
    }

    private static (int Tag, byte[] Body) ReadPacket(ref ReadOnlySpan<byte> rest)
    {
        int first = Take(ref rest, 1)[0];
        if (first < 0x80)
            throw Corrupt();

        // In the old format, the lowest two bits give the size of the length, or say that the packet runs to the end.
        if (first < 0xC0)
            return ((first >> 2) & 15, Take(ref rest, (first & 3) == 3 ? rest.Length : ReadNumber(ref rest, 1 << (first & 3))).ToArray());
        List<byte> body = [];
        for (bool isPartial = true; isPartial;)
        {
            int code = Take(ref rest, 1)[0];
            isPartial = code is >= 224 and < 255;
            long length = code < 192 ? code : code < 224 ? ((code - 192) << 8) + ReadNumber(ref rest, 1) + 192
                : isPartial ? 1L << (code & 31) : ReadNumber(ref rest, 4);
            body.AddRange(Take(ref rest, length));
        }

        return (first & 63, [.. body]);
    }

    private static long ReadNumber(ref ReadOnlySpan<byte> rest, int size)
    {
        long number = 0;
        foreach (byte each in Take(ref rest, size))
            number = (number << 8) | each;
        return number;
    }

    private static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> rest, long count)
    {
        ReadOnlySpan<byte> taken = count <= rest.Length ? rest[..(int)count] : throw Corrupt();
        rest = rest[taken.Length..];
        return taken;
    }

    private static byte[] Compress(byte[] content, int method)
    {
        using MemoryStream output = new();
        using (Stream stream = method == 1 ? new DeflateStream(output, CompressionMode.Compress, leaveOpen: true)
            : new ZLibStream(output, CompressionMode.Compress, leaveOpen: true))
        {
            stream.Write(content);
        }

        return output.ToArray();
    }

    private static byte[] Expand(byte[] packet)
    {
        if (packet is not [1 or 2, ..])
        {
            return packet is [0, .. var plain] ? plain
                : throw new SqlException(SqlState.ExternalRoutineError, "Unsupported compression algorithm");
        }

        using MemoryStream input = new(packet, 1, packet.Length - 1), output = new();
        using Stream stream = packet[0] == 1 ? new DeflateStream(input, CompressionMode.Decompress)
            : new ZLibStream(input, CompressionMode.Decompress);
        byte[] buffer = new byte[8_192];
        try
        {
            for (int count; (count = stream.Read(buffer)) > 0; output.Write(buffer, 0, count))
            {
                Interrupts.Check();
                if (output.Length + count > ExpandedBytesMax)
                    throw new SqlException(SqlState.LimitExceeded, $"the message expands to more than {ExpandedBytesMax} bytes");
            }
        }
        catch (InvalidDataException)
        {
            throw Corrupt();
        }

        return output.ToArray();
    }
}
