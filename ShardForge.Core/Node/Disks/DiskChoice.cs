namespace ShardForge.Node.Disks;

/// <summary>Decides on which disk a replica belongs. The functions are pure.</summary>
/// <remarks>
/// Replicas grow, so the measure is the free space per replica. By free space alone, all empty replicas of a new node would go to one disk.
/// </remarks>
internal static class DiskChoice
{
    /// <summary>A disk is passed over if another one has this many times its free space.</summary>
    private const int ScarceFactor = 4;

    /// <summary>A move must gain this much, so that no replica moves back and forth.</summary>
    private const double GainMin = 1.3;

    /// <summary>Returns the disk with the most room for one more replica, or null if there are no disks.</summary>
    public static DiskLoad? Best(IReadOnlyList<DiskLoad> disks) =>
        disks.Where(disk => disks.All(other => disk.FreeBytes >= other.FreeBytes / ScarceFactor)).MaxBy(static disk => disk.RoomAfter(0));

    /// <summary>Whether a replica of this size has clearly more room after a move.</summary>
    public static bool IsWorthMoving(long bytes, DiskLoad from, DiskLoad to) =>
        from.Disk != to.Disk && to.RoomAfter(bytes) > GainMin * from.FreeBytes / Math.Max(1, from.Replicas);
}

/// <summary>A disk with its free space and its number of replicas.</summary>
internal sealed record DiskLoad(Disk Disk, long FreeBytes, int Replicas)
{
    /// <summary>The free space per replica once a replica of this size is added.</summary>
    public double RoomAfter(long bytes) => (double)(FreeBytes - bytes) / (Replicas + 1);
}
