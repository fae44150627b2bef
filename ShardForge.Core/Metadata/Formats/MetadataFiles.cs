using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Metadata.Formats;

/// <summary>The two files of a node's data directory that hold a state of the cluster.</summary>
/// <remarks>
/// <code>
/// formation   the formation record, or the state with which the node joined; written once: with it the node is a member (R37)
/// topology    the last known state; a cache, to find the peers after a start
/// </code>
/// Threads: one loop writes the cache.</remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class MetadataFiles(MetadataOptions options, KnownClusterState known, CancellationToken stop)
{
    private readonly SemaphoreSlim _wake = new(0);
    private ulong _savedVersion;

    /// <summary>Reads the formation record; null: the node is not a member yet.</summary>
    /// <exception cref="CorruptionException">The file is damaged.</exception>
    public static ClusterState? LoadRecord(MetadataOptions options) =>
        Load(options, MetadataFile.FormationName, MetadataFile.FormationMagic);

    /// <summary>Reads the last known state. It counts only if it is whole, of this cluster, and newer than the record.</summary>
    public ClusterState? LoadTopology(ClusterState record)
    {
        try
        {
            ClusterState? cached = Load(options, MetadataFile.TopologyName, MetadataFile.TopologyMagic);
            return cached is not null && cached.ClusterId == record.ClusterId && cached.Version > record.Version ? cached : null;
        }
        catch (CorruptionException error)
        {
            // Only a hint where the peers are: the record names most of them, and the metadata group all.
            MetadataLog.TopologyNotRead(options.Logger, options.NodeId, error);
            return null;
        }
    }

    /// <summary>Makes the formation record durable.</summary>
    public Task SaveRecordAsync(ClusterState record) => SaveAsync(record, MetadataFile.FormationName, MetadataFile.FormationMagic);

    /// <summary>Sets which version the files hold already.</summary>
    public void BeginAt(ulong savedVersion) => _savedVersion = savedVersion;

    /// <summary>There may be a newer state to save. Returns at once.</summary>
    public void Wake() => _wake.Release();

    /// <summary>A loop: saves each newer state.</summary>
    public async Task RunAsync()
    {
        while (true)
        {
            await _wake.WaitAsync(stop).ConfigureAwait(false);
            ClusterState state = known.State;
            if (state.Version <= _savedVersion)
                continue;
            try
            {
                await SaveAsync(state, MetadataFile.TopologyName, MetadataFile.TopologyMagic).ConfigureAwait(false);
                _savedVersion = state.Version;
            }
            catch (IOException error)
            {
                // Only a cache; the next change tries again.
                MetadataLog.TopologyNotWritten(options.Logger, options.NodeId, error);
            }
        }
    }

    private static ClusterState? Load(MetadataOptions options, string name, ulong magic)
    {
        string path = Path.Combine(options.Directory, name);
        if (MetadataFile.TryLoad(options.FileSystem, path, magic) is not { } content)
            return null;
        try
        {
            return ClusterStateCodec.Decode(content);
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(path, 0, error.Message, error);
        }
    }

    private Task SaveAsync(ClusterState state, string name, ulong magic) =>
        MetadataFile.SaveAsync(options.FileSystem, Path.Combine(options.Directory, name), magic, ClusterStateCodec.Encode(state),
            $"shardforge-meta {options.NodeId}");
}
