namespace ShardForge.Replication;

/// <summary>What a replica knows about the space on its node's disks (R34). Only <see cref="HasRoomFor"/> does I/O.</summary>
internal interface IReplicaDisk
{
    /// <summary>Whether the node refuses puts for lack of space.</summary>
    bool NeedsSpace { get; }

    /// <summary>The free space below which puts are refused, or 0 if there is no such limit.</summary>
    long MarginBytes { get; }

    /// <summary>Whether most of the reserve is used up.</summary>
    bool IsNearlyOut { get; }

    /// <summary>Whether the node log has more room than drops, timestamps and elections need.</summary>
    bool HasLogRoom { get; }

    /// <summary>Whether the node log has so much to write that a large entry should wait.</summary>
    bool IsLogBehind { get; }

    /// <summary>Whether so many bytes fit on the replica's disk without causing writes to be refused.</summary>
    bool HasRoomFor(long bytes);

    /// <summary>Tells the disk's reserve that the replica has written so many bytes to its engine.</summary>
    void NoteApplied(int bytes);

    /// <summary>Whether a key is one of the application's, or belongs to one of its tables.</summary>
    bool IsUserData(ReadOnlySpan<byte> key);
}
