using ShardForge.Admin.Recovery;
using ShardForge.Backup;
using ShardForge.Metadata;
using ShardForge.Mvcc;

namespace ShardForge.Admin;

/// <summary>
/// Disaster recovery after a majority of nodes is permanently lost: copies the keys and SQL tables of the surviving data directories into a
/// new cluster, as of one moment, so that no transaction comes back in part.
/// </summary>
/// <remarks>The directories are not modified, and must stay open until the copy is done.</remarks>
/// <example>
/// <code>
/// await using StoppedNode first = StoppedNode.Open("/mnt/n1"), second = StoppedNode.Open("/mnt/n4");
/// ClusterRecovery recovery = await ClusterRecovery.PlanAsync([first, second]);
/// if (recovery.Report.IsConsistent)
///     await recovery.CopyToAsync(newCluster.Admin);
/// </code>
/// </example>
public sealed class ClusterRecovery
{
    private readonly SurvivingShards _shards;
    private readonly RecoveryCut _cut;

    private ClusterRecovery(SurvivingShards shards, RecoveryCut cut, CancellationToken cancellationToken) =>
        (_shards, _cut, Report) = (shards, cut, RecoveryReporter.Describe(shards, cut, cancellationToken));

    /// <summary>The moment that is recovered, and what is missing from it.</summary>
    public RecoveryReport Report { get; }

    private int FeatureLevel => _shards.All.Select(static shard => shard.Node.State.FeatureLevel).DefaultIfEmpty().Max();

    /// <summary>Chooses the most advanced replica of each shard, and the moment to recover. This reads all their data.</summary>
    /// <param name="survivors">All surviving data directories of one cluster.</param>
    /// <param name="assumeIdle">False to cut at a moment that every shard has reached, which can discard the last seconds even if no write
    /// was lost. True to take a shard for idle if its log ends early and nothing suggests that it is behind. A write to that shard may then
    /// be absent although later writes that depend on it are present.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidOperationException">The directories belong to different clusters, or none has any data.</exception>
    public static async Task<ClusterRecovery> PlanAsync(
        IReadOnlyList<StoppedNode> survivors, bool assumeIdle = false, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(survivors);
        List<Survivor> opened = [];
        foreach (StoppedNode node in survivors)
        {
            if (await node.OpenSurvivorAsync(cancellationToken).ConfigureAwait(false) is { } survivor)
                opened.Add(survivor);
        }

        ClusterState state = opened.MaxBy(static survivor => survivor.State.Version)?.State
            ?? throw new InvalidOperationException("No directory belongs to a member of a formed cluster, so there is nothing to recover.");
        if (opened.Find(survivor => survivor.State.ClusterId != state.ClusterId) is { } stranger)
        {
            throw new InvalidOperationException($"The directories belong to different clusters: {stranger.Directory.Path} is of "
                + $"{stranger.State.ClusterId}, and another is of {state.ClusterId}. Nothing was written.");
        }

        SurvivingShards shards = new(opened, state);
        LoggedWrites logged = await LoggedWrites.ReadAsync(opened, shards.LowestClosed(except: null)).ConfigureAwait(false);
        return await Task.Run(
            () => new ClusterRecovery(shards, new RecoveryCut(shards, logged, assumeIdle, cancellationToken), cancellationToken),
            cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Writes the recovered keys and rows into a cluster, even if <see cref="RecoveryReport.IsConsistent"/> is false.</summary>
    /// <param name="cluster">The administration API of a node in this process, in a new and empty cluster.</param>
    /// <param name="cancellationToken">Cancels the copy. What was written so far stays, so discard that cluster.</param>
    /// <returns>The number of keys, rows and index entries that were written.</returns>
    public Task<long> CopyToAsync(IClusterAdmin cluster, CancellationToken cancellationToken = default) =>
        cluster is InProcessAdmin admin ? admin.FillAsync(_shards.All.SelectMany(Read), FeatureLevel, cancellationToken)
            : throw new ArgumentException(
                "Give the administration of a node that runs in this process. Nothing was done.", nameof(cluster));

    private IEnumerable<ScanEntry> Read(SurvivingShard shard)
    {
        // A lock is newer than every version of its key, so the value of a committed one replaces them.
        Timestamp at = _cut.At;
        Dictionary<byte[], (LockRecord Lock, Timestamp Commit)> committed = _cut.CommittedLocksOf(shard);
        StagedRecovery staged = _cut.CommittedStagedOf(shard);
        foreach (KeyRange range in BackupRanges.Of(KeyRange.All))
        {
            using MvccCursor cursor = new(shard.Engine, range, at, reverse: false, snapshot: null);
            while (cursor.MoveNext())
            {
                byte[] key = cursor.Key.ToArray();
                if (_shards.OwnerOf(key) == shard && !committed.ContainsKey(key) && !staged.Replaces(key))
                    yield return EntryOf(key, cursor.Value.ToArray(), cursor.Expiry);
            }
        }

        foreach ((byte[] key, LockRecord write) in staged.Read())
        {
            if (_shards.OwnerOf(key) == shard && write.ValueAt(at, write.CommittedAt) is { } value)
                yield return EntryOf(key, value, VersionHeader.ExpiryAfter(write.CommittedAt, write.LifeMilliseconds));
        }

        foreach ((byte[] key, (LockRecord held, Timestamp commit)) in committed)
        {
            if (NamespaceKey.NamespaceOf(key) != KeyNamespace.System && held.ValueAt(at, commit) is { } value)
                yield return EntryOf(key, value, VersionHeader.ExpiryAfter(commit, held.LifeMilliseconds));
        }
    }

    private static ScanEntry EntryOf(byte[] key, byte[] value, Timestamp expiry) =>
        new(key, value) { ExpiresAt = expiry.IsZero ? null : expiry.Time };
}
