using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>
/// An engine that can batch several <see cref="IStorageEngine.TryGetVersion"/> lookups (a multi-get), which is faster than one call for
/// each.
/// </summary>
internal interface IMultiVersionGet
{
    const int KeysMax = 32;

    /// <summary>
    /// Results other than an index: the key has no matching version (absent), or the caller must look it up separately (unknown).
    /// </summary>
    const int Absent = -1, Unknown = -2;

    /// <summary>Once the values total this many bytes, the remaining keys are reported as unknown.</summary>
    const int ValueBytesMax = 256 * 1024;

    /// <summary>Looks up a version of each key in the engine's current state.</summary>
    /// <param name="keys">One to <see cref="KeysMax"/> keys with their version suffixes, in any order.</param>
    /// <param name="suffixBytes">The length of the version suffix.</param>
    /// <param name="values">Receives one item for each version found.</param>
    /// <param name="found">Receives, for each key, the index of its item, <c>Absent</c> or <c>Unknown</c>.</param>
    void GetVersions(ByteList keys, int suffixBytes, ByteList values, Span<int> found);
}
