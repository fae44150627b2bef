using System.IO.Hashing;
using System.Text;
using ShardForge.Backup;
using ShardForge.Backup.Stores;
using ShardForge.Consensus.NodeLog;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Node.Cold;

/// <summary>Checks, before a starting node changes anything, that its cold storage and its data directory fit together.</summary>
internal static class ColdStart
{
    private const string Setting = nameof(ShardForgeConfig.ColdStorage);

    /// <summary>E_ACCESSDENIED, which <see cref="UnauthorizedAccessException"/> and the permanent errors of S3 and Azure have.</summary>
    private const int AccessDenied = unchecked((int)0x80070005);

    public static string PrefixOf(Guid clusterId, Guid instanceId) => $"{clusterId:D}/{instanceId:D}/";

    /// <summary>Returns the node's store, or null if it has none.</summary>
    /// <remarks>A store that has worked before may be down: the node then starts, and reports a health problem.</remarks>
    /// <exception cref="ConfigurationException">The store refuses the node or is the wrong one, or stubs exist without a store.</exception>
    public static async Task<IObjectStore?> CheckAsync(ShardForgeConfig config, DataLocation location, CancellationToken cancellationToken)
    {
        bool wasUsed = new ColdLedger(location.Files, location.Path).Exists;
        if (config.ColdStorage is not { } options)
            return wasUsed && FindStub() is { } stub ? throw stub.StoreIsNotSet() : null;
        IObjectStore store = options.Store ?? new FolderObjectStore(options.Folder!) { DirectoryMode = config.DataDirectoryMode };
        string prefix = NodeIdentity.Read(location.Files, location.Path) is { } identity && identity.ClusterId != Guid.Empty
            ? PrefixOf(identity.ClusterId, identity.InstanceId) : "";
        bool hasTables;
        (string Marker, HashSet<string> Listed)? rival = null;
        try
        {
            if (!wasUsed && !options.BringBack)
                await TryAllRequestsAsync(store, prefix + ProbeName(config), cancellationToken).ConfigureAwait(false);
            hasTables = prefix.Length == 0 || await ColdObjects.CallAsync(
                token => new ColdStore(store).FindTableAsync(prefix, token), ColdObjects.Timeout, cancellationToken)
                .ConfigureAwait(false) is not null;
            if (wasUsed && prefix.Length > 0)
                rival = await FindRivalAsync(store, location, prefix, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (!cancellationToken.IsCancellationRequested)
        {
            return (wasUsed || options.BringBack) && error.HResult != AccessDenied ? store : throw new ConfigurationException(Setting,
                $"The store of ColdStorage cannot be used: {error.Message} The node must be allowed to write, read, list and delete "
                + "objects. Nothing was changed.", error);
        }

        if (rival is var (marker, listed) && FindStubs().FirstOrDefault(each => each.Name.StartsWith(prefix, StringComparison.Ordinal)
            && !listed.Contains(each.Name)) is { } lost)
        {
            throw new ConfigurationException(Setting,
                $"Another copy of {location.Path} has used its cold storage, and objects that this one needs are gone, like {lost.Name}. "
                + "Start the other copy instead, put the objects back, or restore a backup. If other nodes have the data, start this one "
                + $"with an empty directory. To serve what is left, delete the object {marker}. Nothing was changed.");
        }

        return hasTables || FindStub() is not { } orphan ? store : throw new ConfigurationException(Setting,
            $"The store of ColdStorage has none of this node's objects, such as {orphan.Name}, which {orphan.Path} names. Give the store "
            + "that the node has used, or mount its folder. Nothing was changed.");

        ColdStub? FindStub() => FindStubs().FirstOrDefault();

        IEnumerable<ColdStub> FindStubs() => StubScan.Of(location.Files, location.ShardFolders, cancellationToken).Named.Values;
    }

    /// <summary>Returns the directories that <see cref="CheckAsync"/> would create for a folder store, innermost first.</summary>
    public static List<string> FindMissingFolders(ShardForgeConfig config)
    {
        List<string> missing = [];
        string? at = config.ColdStorage?.Folder is { } folder ? Path.GetFullPath(folder) : null;
        for (; at is not null && !Path.Exists(at); at = Path.GetDirectoryName(at))
            missing.Add(at);
        return missing;
    }

    /// <summary>Removes the directories that a refused start has created, unless another node has put something into them.</summary>
    public static void RemoveIfEmpty(List<string> folders)
    {
        try
        {
            // The probe leaves directories in the store's own folder. Those beside that folder belong to others.
            if (folders is [string store, ..] && Directory.Exists(store))
                Array.ForEach(Directory.GetDirectories(store), static inner => RemoveIfEmpty([inner]));
            foreach (string folder in folders.Where(Directory.Exists))
                Directory.Delete(folder);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // It is not empty, so its parents stay too. The caller reports why the start was refused.
        }
    }

    /// <summary>Returns an owner marker that the directory has never known, with all of the node's objects, or null (R268).</summary>
    private static async Task<(string, HashSet<string>)?> FindRivalAsync(
        IObjectStore store, DataLocation location, string prefix, CancellationToken cancellationToken)
    {
        HashSet<string> markers = await ListAsync($"{prefix}{ColdSweep.MarkerStem}").ConfigureAwait(false);

        // A killed run may have renamed the ledger without an fsync, and a start relies only on durable files.
        location.Files.FlushDirectory(location.Path);
        ColdLedger ledger = new(location.Files, location.Path);
        ledger.Load();
        return markers.Except(ledger.Markers, StringComparer.Ordinal).FirstOrDefault() is { } marker
            ? (marker, await ListAsync(prefix).ConfigureAwait(false)) : null;

        Task<HashSet<string>> ListAsync(string start) =>
            ColdObjects.CallAsync(token => ColdSweep.ListAsync(store, start, token), ColdObjects.Timeout, cancellationToken);
    }

    // The name is the same at each start, so that an object which a crash has left is deleted by the next.
    private static string ProbeName(ShardForgeConfig config) =>
        $"probe-{XxHash64.HashToUInt64(Encoding.UTF8.GetBytes($"{config.ClusterName}/{config.NodeId}/{config.DataDirectory}")):x16}";

    private static Task TryAllRequestsAsync(IObjectStore store, string name, CancellationToken cancellationToken) =>
        ColdObjects.CallAsync(async token =>
        {
            using MemoryStream content = new([1]);
            await store.PutAsync(name, content, onlyIfAbsent: false, token).ConfigureAwait(false);
            try
            {
                await new ColdStore(store).FindTableAsync(name, token).ConfigureAwait(false);
                await (await store.OpenReadAsync(name, 0, 1, token).ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false);
            }
            finally
            {
                await store.DeleteAsync(name, token).ConfigureAwait(false);
            }
        }, 3 * ColdObjects.Timeout, cancellationToken);
}
