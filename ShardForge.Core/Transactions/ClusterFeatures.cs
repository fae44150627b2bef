namespace ShardForge.Transactions;

/// <summary>Decides which features may be used during a rolling upgrade, when nodes run different versions (R42).</summary>
/// <remarks>
/// The first use of a feature that changes stored data raises the cluster's feature level permanently. Until then, every node can be
/// downgraded.
/// </remarks>
/// <param name="known">Returns the highest level that all nodes support.</param>
/// <param name="agreed">Returns the level that the cluster has agreed on. Builds that do not support it are refused.</param>
/// <param name="agree">Raises the agreed level, and returns false if a node does not support it.</param>
internal sealed class ClusterFeatures(Func<int> known, Func<int> agreed, Func<int, CancellationToken, ValueTask<bool>> agree)
{
    public static ClusterFeatures All { get; } = new(static () => int.MaxValue, static () => int.MaxValue, static (_, _) => new(true));

    /// <summary>Whether all nodes support a level. That is enough for requests that store nothing.</summary>
    public bool AreKnown(int level) => agreed() >= level || known() >= level;

    /// <summary>Whether the cluster has been raised to a level, so that data of that level can be stored without further effect.</summary>
    public bool IsAgreed(int level) => agreed() >= level;

    /// <summary>
    /// Raises the cluster's feature level before data is stored that older builds cannot read. The first use costs one round of the
    /// metadata group; later calls are free.
    /// </summary>
    /// <exception cref="FeatureNotReadyException">A node runs a build that does not support the level. Nothing was written.</exception>
    /// <exception cref="ShardUnavailableException">The metadata group did not answer in time. Nothing was written.</exception>
    public ValueTask RequireAsync(int level, CancellationToken cancellationToken, string what = "Such data") =>
        agreed() >= level ? default : AgreeAsync(level, what, cancellationToken);

    private async ValueTask AgreeAsync(int level, string what, CancellationToken cancellationToken)
    {
        if (!AreKnown(level) || !await agree(level, cancellationToken).ConfigureAwait(false))
            throw new FeatureNotReadyException($"{what} need feature level {level}, and a node runs an older build, which knows {known()}. "
                + "Upgrade all of them. Nothing was written.");
    }
}
