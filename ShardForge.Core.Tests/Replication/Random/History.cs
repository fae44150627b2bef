using System.Globalization;

namespace ShardForge.Tests.Replication.Random;

/// <summary>A key of a shard.</summary>
internal readonly record struct ShardKey(int Shard, string Key)
{
    public override string ToString() => $"{Shard}/{Key}";
}

/// <summary>How an operation ended for its caller.</summary>
internal enum OperationOutcome
{
    Unknown,
    Done,
    NotDone,
}

/// <summary>What a client did and observed. The operation's number is also the id stored in the versions that it wrote.</summary>
internal sealed class Operation(int number, string what)
{
    public int Number { get; } = number;

    public string What { get; set; } = what;

    /// <summary>The operation's name in a scenario. Output shows only this name.</summary>
    public string? Name { get; init; }

    /// <summary>
    /// The time of the call, on a logical clock that all clients share. The times of the commit call and of the response use the same
    /// clock.
    /// </summary>
    public long Begin { get; set; }

    public long CommitBegin { get; set; }

    public long End { get; set; }

    public OperationOutcome Outcome { get; set; }

    public List<ShardKey> Writes { get; } = [];

    /// <summary>The keys read, each with the timestamp of the version seen, or zero if the key had none.</summary>
    public List<(ShardKey Key, ulong Version)> Reads { get; } = [];

    /// <summary>The snapshot timestamp of the reads. They must match the final state as of this timestamp.</summary>
    public ulong? ReadAt { get; set; }

    /// <summary>
    /// For a successful compare-and-set, the value that the preceding version must have. A null value means that the key was absent.
    /// </summary>
    public (bool Has, string? Value) Expected { get; set; }

    /// <summary>
    /// Whether the operation reads at one time and writes at another, as a writing transaction under snapshot isolation does.
    /// </summary>
    public bool HasTwoPoints { get; set; }

    public override string ToString() => Name ?? string.Create(CultureInfo.InvariantCulture, $"#{Number} {What} [{Begin}-{End}] {Outcome}");
}

/// <summary>A version in the final state of a shard.</summary>
internal readonly record struct FinalVersion(ulong Timestamp, int Operation, string? Value);
