using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>Sizes the data blocks of an encrypted SSTable so that few cross the end of a page. A point read then decrypts one.</summary>
/// <remarks>
/// <code>
/// pages    |                       |                       |                       |
/// blocks   | block               ..| block     | block   ..| block with a large value     | block ...
/// </code>
/// How well a block compresses is guessed from the blocks before it. It ends a little before its page would be full, and a small rest is
/// padded. A wrong guess costs the readers of that block another page, and the next block ends with a page again.
/// </remarks>
internal sealed class PageFit
{
    private const int PageBytes = SealedLayout.DataBytes;

    /// <summary>The part of a page that a block aims at, which leaves room for a guess that is a little too low.</summary>
    private const double Fill = 0.99;

    /// <summary>Padding is at most this part of its block.</summary>
    private const int PaddingPart = 10;

    private readonly int _blockBytes;
    private double _storedPerByte = 1;

    private PageFit(int blockBytes) => _blockBytes = blockBytes;

    /// <summary>Returns null for a plain file, and for blocks that were chosen to be much smaller or larger than a page.</summary>
    public static PageFit? For(IFile file, int blockBytes) =>
        file is SealedFile && blockBytes is >= PageBytes / 2 and <= 3 * PageBytes ? new(blockBytes) : null;

    /// <summary>Returns the <see cref="BlockBuilder.EstimatedBytes"/> at which the block that begins at an offset is full.</summary>
    public int NextBlockBytes(long offset, int firstEntryBytes)
    {
        // A tiny block would compress badly, so the block goes on into the next page instead.
        double usual = _storedPerByte * _blockBytes, least = Math.Max(_storedPerByte * firstEntryBytes, Math.Min(usual, PageBytes) / 4);
        double room = (Math.Ceiling((offset + least) / PageBytes) * PageBytes) - offset;

        // The room is shared evenly between blocks that are at most a quarter larger than usual.
        return (int)(Fill * room / Math.Ceiling(room / (1.25 * usual)) / _storedPerByte);
    }

    /// <summary>Takes note of a block, and returns the number of bytes with which to pad it.</summary>
    public byte FinishBlock(long offset, int estimatedBytes, int storedBytes)
    {
        _storedPerByte += (((double)storedBytes / estimatedBytes) - _storedPerByte) / 2;
        long rest = (PageBytes - ((offset + storedBytes) % PageBytes)) % PageBytes;
        return rest <= Math.Min(byte.MaxValue, storedBytes / PaddingPart) ? (byte)rest : (byte)0;
    }
}
