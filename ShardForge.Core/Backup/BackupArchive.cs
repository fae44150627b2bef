using ShardForge.Backup.Archive;

namespace ShardForge.Backup;

/// <summary>How an archive is kept.</summary>
public sealed record ArchiveOptions
{
    /// <summary>The chain whose backups it belongs to.</summary>
    public required string Chain { get; init; }

    /// <summary>Null: in clear.</summary>
    public BackupEncryption? Encryption { get; init; }
}

/// <summary>
/// An archive that this node takes part in: one of the nodes that opened it sends every change, and another one takes over where that one
/// ends.
/// </summary>
/// <remarks>Disposing sends what is pending first. Safe for concurrent use.</remarks>
public sealed class BackupArchive : IAsyncDisposable
{
    private readonly ArchiveSender _sender;

    internal BackupArchive(ArchiveSender sender) => _sender = sender;

    /// <summary>
    /// Every moment from the last full backup up to here can be restored, whatever becomes of the cluster. Zero: none yet.
    /// </summary>
    public Timestamp RestorableUntil => _sender.RestorableUntil;

    /// <summary>What keeps it from going on, or its changes from being restored; null if nothing does.</summary>
    public string? Problem => _sender.Problem;

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _sender.DisposeAsync();
}
