namespace ShardForge;

/// <summary>Compares keys as unsigned bytes, and formats them for messages.</summary>
internal sealed class ByteOrder : IComparer<byte[]>, IEqualityComparer<byte[]>
{
    private const int ShownBytesMax = 16;

    public static ByteOrder Instance { get; } = new();

    public int Compare(byte[]? x, byte[]? y) => x.AsSpan().SequenceCompareTo(y);

    public bool Equals(byte[]? x, byte[]? y) => x.AsSpan().SequenceEqual(y);

    public int GetHashCode(byte[] obj)
    {
        HashCode hash = default;
        hash.AddBytes(obj);
        return hash.ToHashCode();
    }

    /// <summary>Formats the beginning of a key in hexadecimal, for a message. Messages never show values.</summary>
    public static string Show(ReadOnlySpan<byte> key) => key.IsEmpty ? "(empty)"
        : Convert.ToHexString(key[..Math.Min(ShownBytesMax, key.Length)])
            + (key.Length > ShownBytesMax ? $"… ({key.Length:N0} bytes)" : "");
}
