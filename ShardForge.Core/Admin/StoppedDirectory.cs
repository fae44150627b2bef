using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>The data directory of a stopped node.</summary>
/// <param name="Stored">The file system that has it.</param>
/// <param name="Path">The full path.</param>
/// <param name="Keys">The data keys, or null if the directory is not encrypted.</param>
internal sealed record StoppedDirectory(IFileSystem Stored, string Path, KeyRing? Keys)
{
    /// <summary>The real files.</summary>
    public IFileSystem Files => Decrypting(Stored);

    /// <summary>Creates a view of the real files in which all writes stay in memory.</summary>
    public IFileSystem CreateOverlay() => Decrypting(new OverlayFileSystem(Stored));

    private IFileSystem Decrypting(IFileSystem stored) => Keys is null ? stored : new SealedFileSystem(stored, Keys);
}
