namespace ShardForge.Common;

/// <summary>How a volume handles overwrites and memory maps. A log queries this once, when it is opened.</summary>
/// <param name="KeepsRoom">True if overwriting needs no new space, so that zero-filling reserves it. False on copy-on-write volumes (btrfs,
/// ZFS), where any write can hit a full disk and a store into a map would then kill the process.</param>
/// <param name="MapsAgree">True if maps and write calls are always coherent, and an fsync of the file covers both. Windows guarantees
/// neither, and macOS not the second.</param>
internal readonly record struct VolumeTraits(bool KeepsRoom, bool MapsAgree)
{
    /// <summary>Whether a log may be written through a map.</summary>
    public bool CanMap => KeepsRoom && MapsAgree;
}

/// <summary>A file system that can report the traits of its volumes.</summary>
internal interface IVolumes
{
    /// <summary>Returns the traits of the volume that holds an existing directory.</summary>
    VolumeTraits GetTraits(string directory);

    /// <summary>Returns the size in bytes of the volume that holds an existing directory, or null if it is unknown.</summary>
    long? GetTotalBytes(string directory) => null;
}

/// <summary>A file that can get its blocks without writing them.</summary>
internal interface IAllocatingFile
{
    /// <summary>Extends the file to this length with allocated blocks, or as far as its volume can do that.</summary>
    void TryAllocate(long bytes);
}

/// <summary>The free space of a volume, and its size if that is known.</summary>
internal sealed record VolumeSpace(long FreeBytes, long? TotalBytes);

internal static class Volumes
{
    /// <summary>
    /// Returns a volume's traits. A file system that does not report any is assumed to honor <see cref="IFile.Preallocate"/> and
    /// <see cref="IFile.Map"/> fully.
    /// </summary>
    public static VolumeTraits TraitsOf(this IFileSystem files, string directory) =>
        files is IVolumes volumes ? volumes.GetTraits(directory) : new VolumeTraits(KeepsRoom: true, MapsAgree: true);

    /// <summary>Measures the volume that holds an existing directory.</summary>
    public static VolumeSpace SpaceOf(this IFileSystem files, string directory) =>
        new(files.GetFreeBytes(directory), files.TotalBytesOf(directory));

    public static long? TotalBytesOf(this IFileSystem files, string directory) => files switch
    {
        InMemoryFileSystem { CapacityBytes: < long.MaxValue and long capacity } => capacity,
        IVolumes volumes => volumes.GetTotalBytes(directory),
        _ => null,
    };
}
