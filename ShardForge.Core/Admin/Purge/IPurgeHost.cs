namespace ShardForge.Admin;

/// <summary>What administration needs of a node for purges.</summary>
internal interface IPurgeHost
{
    /// <inheritdoc cref="IClusterAdmin.StartPurgeAsync"/>
    Task<AdminAction> StartAsync(long? bytesPerSecond, CancellationToken cancellationToken);

    /// <inheritdoc cref="IClusterAdmin.CancelPurgeAsync"/>
    Task<AdminAction> CancelAsync(CancellationToken cancellationToken);

    /// <inheritdoc cref="IClusterAdmin.GetPurgeAsync"/>
    Task<PurgeStatus> GetAsync(CancellationToken cancellationToken);

    /// <summary>Reports this node's part. Does blocking file I/O.</summary>
    PurgeReport Report(bool countsKeys);
}
