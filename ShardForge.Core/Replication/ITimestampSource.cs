namespace ShardForge.Replication;

/// <summary>Where a replica gets timestamps: the oracle, as this node reaches it. The root wires it.</summary>
internal interface ITimestampSource
{
    /// <summary>Highest timestamp that this node knows the oracle to have given out, to whomever.</summary>
    Timestamp LastKnown { get; }

    /// <summary>A fresh timestamp: asked for after the call began, joined only to a request that was not yet sent (R02).</summary>
    ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken);

    /// <summary>A fresh timestamp where one is to be had at once; zero: ask <see cref="NextAsync"/>.</summary>
    Timestamp NextAtOnce() => default;
}
