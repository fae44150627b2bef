using ShardForge.Backup.Archive;

namespace ShardForge.Backup;

/// <summary>Options for continuous archiving.</summary>
public sealed record ArchiveOptions
{
    /// <summary>The backup chain that the archive belongs to.</summary>
    public required string Chain { get; init; }

    /// <summary>The encryption of the archive. With null, the default, it is not encrypted, which an encrypted node refuses.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Whether an encrypted node may write the archive as plain text. Not with <see cref="Encryption"/>. Default false.</summary>
    public bool Unencrypted { get; init; }
}

/// <summary>
/// This node's part in continuous archiving for point-in-time recovery. One of the participating nodes sends every change, and another
/// takes over if it stops.
/// </summary>
/// <remarks>Disposing sends what is pending first. Thread-safe.</remarks>
public sealed class BackupArchive : IAsyncDisposable
{
    private readonly ArchiveSender _sender;

    internal BackupArchive(ArchiveSender sender) => _sender = sender;

    /// <summary>
    /// The recovery point: any time from the last full backup up to this timestamp can be restored, even if the cluster is lost. Zero if
    /// there is none yet.
    /// </summary>
    public Timestamp RestorableUntil => _sender.RestorableUntil;

    /// <summary>Why archiving is stalled or its changes cannot be restored, or null if there is no problem.</summary>
    public string? Problem => _sender.Problem;

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _sender.DisposeAsync();
}
