using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>An engine that does several of <see cref="IStorageEngine.TryGetVersion"/> faster together than one after the other.</summary>
internal interface IManyVersions
{
    const int KeysMax = 32;

    /// <summary>In the place of an index: the key has no such version, or it has to be read by itself.</summary>
    const int Absent = -1, Unknown = -2;

    /// <summary>Keys are left unknown once the values have so many bytes.</summary>
    const int ValueBytesMax = 1024 * 1024;

    /// <summary>Reads as of now.</summary>
    /// <param name="keys">With their version suffixes, in any order; one to <see cref="KeysMax"/>.</param>
    /// <param name="suffixBytes">Length of the suffix.</param>
    /// <param name="values">Gets an item for each version that is found.</param>
    /// <param name="found">Gets the index of each key's item.</param>
    void GetVersions(ByteList keys, int suffixBytes, ByteList values, Span<int> found);
}
