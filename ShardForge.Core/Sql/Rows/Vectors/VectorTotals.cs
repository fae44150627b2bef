using System.Runtime.InteropServices;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>What a vector index knows about all its lists.</summary>
/// <remarks><code>
/// | next id 8 | rows 8 |                                 below feature level 7, where the only root has the id 0
/// | next id 8 | rows 8 | version 8 | id of a root 8 … |       all numbers are little-endian
/// </code></remarks>
/// <param name="NextId">The id for the next list.</param>
/// <param name="Rows">The number of rows in lists.</param>
/// <param name="Version">A number that rises with each change of any list, or 0 if the writer has kept none.</param>
/// <param name="Roots">The roots of the trees; see <see cref="LengthBands"/>.</param>
internal sealed record VectorTotals(long NextId, long Rows, long Version, long[] Roots)
{
    private const long FirstId = VectorList.RootId + 1;

    public static VectorTotals Read(byte[]? value) => MemoryMarshal.Cast<byte, long>(value.AsSpan()) switch
    {
        // The old form does not tell whether the root exists. If it does, it is empty here and can be replaced.
        [] or [FirstId, 0] => new(FirstId, Rows: 0, Version: 0, []),
        [long nextId, long rows] => new(nextId, rows, Version: 0, [VectorList.RootId]),
        [long nextId, long rows, long version, .. var roots] => new(nextId, rows, version, roots.ToArray()),
        _ => throw VectorStore.Corrupt(),
    };

    public byte[] Encode() => MemoryMarshal.AsBytes<long>(Version == 0 ? [NextId, Rows] : [NextId, Rows, Version, .. Roots]).ToArray();
}
