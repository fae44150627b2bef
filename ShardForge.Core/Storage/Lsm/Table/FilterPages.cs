using System.Numerics;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The shape of a Bloom filter that is stored in pages of equal size, each of which is a block of the cache.</summary>
/// <remarks>
/// The pages are the lines of one <see cref="BloomFilter"/>, without its tail. They divide the hashes and not the keys, so a probe needs
/// no search in the index, and a miss reads no more than the data block that it may save.
/// </remarks>
/// <param name="First">The first page. The others follow it.</param>
/// <param name="Count">The number of pages. If there are several, each has a power of two of lines.</param>
/// <param name="Probes">The number of bits for each key.</param>
internal readonly record struct FilterPages(BlockHandle First, int Count, int Probes)
{
    /// <summary>The most lines in a page that this build writes.</summary>
    public const int LinesMax = 64;

    private readonly int _lines = Count * (First.Bytes / BloomFilter.LineBytes);
    private readonly int _shift = Count > 1 ? BitOperations.Log2((uint)(First.Bytes / BloomFilter.LineBytes)) : 31;

    public bool IsWellFormed => Count > 0 && Probes is > 0 and <= 16 && First.Bytes > 0 && First.Bytes % BloomFilter.LineBytes == 0
        && (Count == 1 || BitOperations.IsPow2(First.Bytes)) && (long)Count * First.Bytes <= int.MaxValue;

    public BlockHandle Handle(int page) =>
        First with { Offset = First.Offset + ((long)page * (First.Bytes + TableFormat.BlockTrailerBytes)) };

    /// <summary>Returns the page with a hash's line, and where the line is within the page's <see cref="CachedBlock"/>.</summary>
    public (int Page, int At) Locate(ulong hash)
    {
        int line = BloomFilter.Line(hash, _lines), page = line >> _shift;
        return (page, CachedBlock.Bytes + ((line - (page << _shift)) * BloomFilter.LineBytes));
    }
}
