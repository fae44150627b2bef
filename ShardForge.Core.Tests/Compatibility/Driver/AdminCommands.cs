#if HAS_SQL
using ShardForge.Backup;
#endif

namespace ShardForge.Tests.Compatibility;

/// <summary>The commands of a <see cref="NodeSession"/> that not every release has.</summary>
/// <remarks><code>
/// backup {folder}     makes a backup                                         -> the number of keys
/// archive {folder}    archives all changes there, until the node is closed   -> true
/// restore {folder}    restores the latest state                              -> the number of keys
/// compact             compacts the replicas, which makes their files cold    -> true
/// cold                                                                       -> the bytes in cold storage
/// check               compares indexes and constraints with the rows         -> the problems
/// finish              finishes the upgrade                                   -> whether that was possible
/// consume, ...        see FeedCommands
/// </code></remarks>
internal sealed class AdminCommands(ShardForgeCluster node) : IAsyncDisposable
{
    private readonly List<IAsyncDisposable> _archives = [];
#if HAS_FEEDS
    private readonly FeedCommands _feeds = new(node);
#endif

    public async Task<object> AnswerAsync(string command, string argument)
    {
        switch (command)
        {
#if HAS_SQL
            case "backup":
                return (await node.BackupAsync(new FolderObjectStore(argument), new BackupOptions { Chain = "c" })).Keys;
            case "archive":
                _archives.Add(await node.StartArchiveAsync(new FolderObjectStore(argument), new ArchiveOptions { Chain = "c" }));
                return true;
            case "restore":
                return (await node.RestoreAsync(new FolderObjectStore(argument), new RestoreOptions { Chain = "c" })).Keys;
#endif
#if HAS_DISKS
            case "compact":
                return (await node.Admin.CompactAsync()).IsDone;
            case "cold":
                return (await node.Admin.GetStatusAsync()).Nodes.Sum(static each => each.Statistics?.ColdBytes ?? 0);
            case "check":
                return (await node.Admin.CheckAsync()).Problems.Select(static problem => problem.ToString()).ToArray();
#endif
#if HAS_FINISH
            case "finish":
                return (await node.Admin.FinishUpgradeAsync(dryRun: true)).IsPossible && (await node.Admin.FinishUpgradeAsync()).IsDone;
#endif
#if HAS_FEEDS
            case "consume" or "position" or "changes" or "follow":
                return await _feeds.AnswerAsync([command, .. argument.Split(' ', StringSplitOptions.RemoveEmptyEntries)]);
#endif
            default:
                throw new ArgumentException($"Node {node.NodeId} has no command '{command} {argument}' in this version.");
        }
    }

    public async ValueTask DisposeAsync()
    {
#if HAS_FEEDS
        await _feeds.DisposeAsync();
#endif
        foreach (IAsyncDisposable archive in _archives)
            await archive.DisposeAsync();
    }
}
