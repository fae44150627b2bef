namespace ShardForge.Storage;

/// <summary>An engine that can divide keys into cells of at most about a block, and pick some at random, without reading them.</summary>
internal interface IRangeSampler
{
    /// <summary>Returns the number of cells, and draws some of them with equal probability. A cell may be drawn twice.</summary>
    /// <param name="prefixes">
    /// The cells divide what follows these prefixes in the keys. Keys that differ only in the prefix are therefore in the same cell.
    /// </param>
    /// <param name="count">The number of cells to draw.</param>
    /// <param name="random">The source of the draws.</param>
    /// <returns>The bounds of each cell, without a prefix. The last cell has no end.</returns>
    (long CellCount, List<(byte[] Start, byte[]? End)> Drawn) Sample(IReadOnlyList<byte[]> prefixes, int count, Random random);
}
