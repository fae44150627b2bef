using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace ShardForge.Backup.Catalog;

/// <summary>Wraps a small JSON object with a checksum.</summary>
/// <remarks><code>
/// {"sha256":"64 digits","content":{ … }}          the hash covers the content's bytes; no extra white space is allowed
/// </code></remarks>
internal static class CheckedJson
{
    private const int HashDigits = 64;

    private static ReadOnlySpan<byte> Begin => "{\"sha256\":\""u8;

    private static ReadOnlySpan<byte> Middle => "\",\"content\":"u8;

    public static byte[] Write<T>(T value, JsonTypeInfo<T> type)
    {
        byte[] content = JsonSerializer.SerializeToUtf8Bytes(value, type);
        return [.. Begin, .. HashOf(content), .. Middle, .. content, (byte)'}'];
    }

    /// <exception cref="CorruptionException">The envelope is malformed, or the checksum does not match.</exception>
    public static T Read<T>(string name, ReadOnlySpan<byte> bytes, JsonTypeInfo<T> type)
    {
        int contentAt = Begin.Length + HashDigits + Middle.Length;
        bool isWhole = bytes.Length > contentAt && bytes.StartsWith(Begin) && bytes[(Begin.Length + HashDigits)..].StartsWith(Middle)
            && bytes[^1] == (byte)'}'
            && bytes.Slice(Begin.Length, HashDigits).SequenceEqual(HashOf(bytes[contentAt..^1]));
        if (!isWhole)
            throw new CorruptionException(name, 0, "its SHA-256 does not match its content.");
        try
        {
            return JsonSerializer.Deserialize(bytes[contentAt..^1], type) ?? throw new CorruptionException(name, contentAt, "it is empty.");
        }
        catch (JsonException error)
        {
            throw new ConfigurationException(
                "Format", $"{name} is intact, but this version cannot parse it: {error.Message} A newer version may be able to.", error);
        }
    }

    private static byte[] HashOf(ReadOnlySpan<byte> content) => Encoding.ASCII.GetBytes(Convert.ToHexStringLower(SHA256.HashData(content)));
}
