namespace ShardForge.Transactions.History;

/// <summary>The SQL session that has opened a snapshot. Any thread may call it.</summary>
internal interface ISnapshotOwner
{
    int ProcessId { get; }

    /// <summary>Whether the session needs its snapshot now, so that <see cref="Refresh"/> cannot move it.</summary>
    bool HoldsHistory { get; }

    /// <summary>Names the session for an administrator.</summary>
    string Describe();

    /// <summary>Starts to move the snapshot to a timestamp that the oracle has already issued, if that is possible (R145).</summary>
    void Refresh(Timestamp now);
}
