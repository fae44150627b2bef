namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// A chaos workload: client calls on the keys under one prefix, with checks of their results and of the change feed for those keys.
/// </summary>
/// <remarks>Many clients call <see cref="CallAsync"/> concurrently. The other members are called by one thread.</remarks>
internal interface IWorkload
{
    /// <summary>The prefix of all keys of this workload. No other workload uses it.</summary>
    string Prefix { get; }

    /// <summary>Summarises the recorded calls for the line that a run prints.</summary>
    string Describe();

    /// <summary>Writes the initial data before the first call.</summary>
    Task PrepareAsync(ShardForgeCluster node);

    /// <summary>Makes one client call and records its result.</summary>
    Task CallAsync(ClientCall call);

    /// <summary>
    /// Reads all keys after the last call, and throws if the recorded results are inconsistent with them or with each other.
    /// </summary>
    Task CheckAsync(ShardForgeCluster node);

    /// <summary>Receives the changes committed at one timestamp, in feed order.</summary>
    void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes);

    /// <summary>Checks the feed after its last commit was delivered.</summary>
    void CheckFeed();
}

/// <summary>What a client knows about the outcome of a write.</summary>
internal enum Outcome
{
    Done,

    /// <summary>The client was told that nothing was written.</summary>
    NotDone,

    Unknown,
}
