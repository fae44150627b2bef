using ShardForge.Backup;

namespace ShardForge.Tests.Compatibility;

/// <summary>The commands of a <see cref="NodeSession"/> that administer its node.</summary>
/// <remarks><code>
/// backup {folder}     makes a backup                                         -> the number of keys
/// archive {folder}    archives all changes there, until the node is closed   -> true
/// restore {folder}    restores the latest state                              -> the number of keys
/// compact             compacts the replicas, which makes their files cold    -> true
/// cold                                                                       -> the bytes in cold storage
/// check               compares indexes and constraints with the rows         -> the problems
/// forget              shortens the history window to a second                -> true
/// purge               starts a purge                                         -> true
/// purging                                                                    -> its state
/// finish              finishes the upgrade                                   -> whether that was possible
/// consume, ...        see FeedCommands
/// </code>A passphrase may follow a folder.</remarks>
internal sealed class AdminCommands(ShardForgeCluster node) : IAsyncDisposable
{
    private readonly List<IAsyncDisposable> _archives = [];
    private readonly FeedCommands _feeds = new(node);

    public async Task<object> AnswerAsync(string command, string argument)
    {
        string[] words = argument.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        BackupEncryption? key = words is [_, var passphrase] ? BackupEncryption.FromPassphrase(passphrase) : null;
        switch (command)
        {
            case "backup":
                return (await node.BackupAsync(new FolderObjectStore(words[0]), new BackupOptions { Chain = "c", Encryption = key })).Keys;
            case "archive":
                _archives.Add(
                    await node.StartArchiveAsync(new FolderObjectStore(words[0]), new ArchiveOptions { Chain = "c", Encryption = key }));
                return true;
            case "restore":
                RestoreOptions options = new() { Chain = "c", Encryption = key };
                return (await node.RestoreAsync(new FolderObjectStore(words[0]), options)).Keys;
            case "forget":
                return (await node.Admin.SetSettingAsync("history.window", "00:00:01")).IsDone;
            case "purge":
                return (await node.Admin.StartPurgeAsync()).IsDone;
            case "purging":
                return (await node.Admin.GetPurgeAsync()).State.ToString();
            case "compact":
                return (await node.Admin.CompactAsync()).IsDone;
            case "cold":
                return (await node.Admin.GetStatusAsync()).Nodes.Sum(static each => each.Statistics?.ColdBytes ?? 0);
            case "check":
                return (await node.Admin.CheckAsync()).Problems.Select(static problem => problem.ToString()).ToArray();
            case "finish":
                return (await node.Admin.FinishUpgradeAsync(dryRun: true)).IsPossible && (await node.Admin.FinishUpgradeAsync()).IsDone;
            case "consume" or "position" or "changes" or "follow":
                return await _feeds.AnswerAsync([command, .. words]);
            default:
                throw new ArgumentException($"Node {node.NodeId} has no command '{command} {argument}'.");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _feeds.DisposeAsync();
        foreach (IAsyncDisposable archive in _archives)
            await archive.DisposeAsync();
    }
}
