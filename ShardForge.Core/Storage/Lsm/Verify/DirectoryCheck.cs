using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Verify;

/// <summary>Verifies all live files of a closed directory: the marker, CURRENT, the manifest, every SSTable block and the logs.</summary>
internal sealed class DirectoryCheck(IFileSystem files, string path, CancellationToken cancellationToken)
{
    /// <inheritdoc cref="TableCheck.Objects"/>
    public ColdObjects? Objects { get; init; }

    public StorageVerification Verify()
    {
        using ClosedDirectory directory = ClosedDirectory.Open(files, path);
        List<StorageDamage> damage = [.. directory.Damage];
        int fileCount = 3, unread = 0;
        long bytes = directory.Manifest?.EndOffset ?? 0, blocks = 0, entries = 0;
        foreach ((_, ulong number, TableSummary? summary) in directory.Tables)
        {
            TableCheck table = new(files, directory.TablePath(number), number, summary, damage, cancellationToken) { Objects = Objects };
            table.Run(sink: null);
            unread += table.IsObjectUnread ? 1 : 0;
            fileCount++;
            bytes += table.Bytes;
            blocks += table.Blocks;
            entries += table.Entries;
        }

        LogCheck logs = new(directory, damage, cancellationToken);
        if (directory.Manifest is { } manifest)
            logs.Run(manifest.LastSequence, batch: null);
        foreach (ulong number in directory.Logs)
        {
            using IFile file = files.Open(directory.LogPath(number), FileOpenMode.Read);
            bytes += file.Length;
            fileCount++;
        }

        return new StorageVerification
        {
            Damage = damage,
            Files = fileCount,
            Bytes = bytes,
            Blocks = blocks + logs.Records,
            Entries = entries + logs.Operations,
            UnreadObjects = unread,
        };
    }
}
