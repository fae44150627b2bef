using System.Text.Json.Serialization.Metadata;
using ShardForge.Backup;

namespace ShardForge.Admin;

/// <summary>Builds the requests for backups, restores and archives, and converts their options and results for the wire.</summary>
internal static class BackupRequests
{
    public static AdminRequest Of(BackupOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        return new() { Command = AdminCommand.Backup, Chain = options.Chain, Backup = options };
    }

    public static AdminRequest Of(RestoreOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        return new()
        {
            Command = (options.Database ?? options.TargetDatabase) is null ? AdminCommand.Restore : AdminCommand.RestoreDatabase,
            Chain = options.Chain,
            Tables = options.Tables,
            Database = options.Database,
            TargetDatabase = options.TargetDatabase,
            Restore = options,
        };
    }

    public static AdminRequest Of(ArchiveOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        return new() { Command = AdminCommand.StartArchive, Chain = options.Chain, Archive = options };
    }

    public static AdminRequest With(this AdminRequest request, IObjectStore store)
    {
        ArgumentNullException.ThrowIfNull(store);
        return request with { Objects = store };
    }

    /// <summary>Copies a request's options, if it has any, into the fields that are sent.</summary>
    public static AdminRequest ToWire(AdminRequest request) => request switch
    {
        { Backup: { } options } when options.Range != KeyRange.All =>
            throw new ArgumentException("A backup of a range can be asked for in the node's process only. Nothing was done."),
        { Backup: { } options } => request with
        {
            Full = options.Full,
            BytesPerSecond = options.BytesPerSecond,
            Unencrypted = options.Unencrypted,
            Passphrase = options.Encryption?.PassphraseToSend,
            TellsProgress = options.Progress is not null,
        },
        { Restore: { } options } => request with
        {
            At = options.At,
            AtTimestamp = options.AtTimestamp?.Value,
            AcceptDifferences = options.AcceptDifferences,
            Start = options.Range.Start.ToArray(),
            End = options.Range.HasEnd ? options.Range.End.ToArray() : null,
            Passphrase = options.Encryption?.PassphraseToSend,
            TellsProgress = options.Progress is not null,
        },
        { Archive: { } options } => request with { Unencrypted = options.Unencrypted, Passphrase = options.Encryption?.PassphraseToSend },
        _ => request,
    };

    /// <summary>The inverse of <see cref="ToWire"/>.</summary>
    public static AdminRequest FromWire(AdminRequest request, IProgress<BackupProgress> progress)
    {
        BackupEncryption? encryption = request.Passphrase is null ? null : BackupEncryption.FromPassphrase(request.Passphrase);
        switch (request.Command)
        {
            case AdminCommand.Backup:
                BackupOptions backup = new()
                {
                    Chain = AdminRequest.Needed(request.Chain),
                    Full = request.Full,
                    Unencrypted = request.Unencrypted,
                    Encryption = encryption,
                    Progress = request.TellsProgress ? progress : null,
                };
                return request with { Backup = backup with { BytesPerSecond = request.BytesPerSecond ?? backup.BytesPerSecond } };
            case AdminCommand.Restore or AdminCommand.RestoreDatabase:
                RestoreOptions restore = new()
                {
                    Chain = AdminRequest.Needed(request.Chain),
                    At = request.At,
                    AtTimestamp = request.GetTimestamp(),
                    Range = request.GetRange(),
                    Tables = request.Tables ?? [],
                    AcceptDifferences = request.AcceptDifferences,
                    Database = request.Database,
                    TargetDatabase = request.TargetDatabase,
                    Progress = request.TellsProgress ? progress : null,
                    Encryption = encryption,
                };
                return request with { Restore = restore };
            case AdminCommand.StartArchive:
                string chain = AdminRequest.Needed(request.Chain);
                return request with { Archive = new() { Chain = chain, Encryption = encryption, Unencrypted = request.Unencrypted } };
            default:
                return request;
        }
    }

    public static AdminFrame WriteAnswer(AdminAnswer answer, AdminRequest request) => answer.Value switch
    {
        BackupInfo made => Write(new(made.Chain, made.Name, made.IsFull, made.Timestamp.Value, made.Keys, made.Bytes)),
        RestoreInfo done => Write(new(request.Chain!, "", IsFull: false, done.Timestamp.Value, done.Keys, done.Bytes, done.Warnings)
        {
            TotalKeys = done.TotalKeys,
            TotalBytes = done.TotalBytes,
        }),
        _ => AdminFrame.Of(AdminFrameKind.Answer, answer.Value, AdminJson.Default.GetTypeInfo(answer.Type)!),
    };

    public static T ReadAnswer<T>(AdminFrame answer, AdminRequest request)
    {
        if (request is { Backup: null, Restore: null })
            return answer.Read((JsonTypeInfo<T>)AdminJson.Default.GetTypeInfo(typeof(T))!);
        AdminBackup done = answer.Read(AdminJson.Default.AdminBackup);
        Timestamp at = new(done.Timestamp);
        return (T)(request.Backup is { } options
            ? new BackupInfo(done.Chain, done.Name, done.IsFull, at, done.Keys, done.Bytes) { IsEncrypted = options.Encryption is not null }
            : (object)new RestoreInfo(at, done.Keys, done.Bytes)
            {
                Warnings = done.Warnings ?? [],
                TotalKeys = done.TotalKeys,
                TotalBytes = done.TotalBytes,
            });
    }

    private static AdminFrame Write(AdminBackup result) => AdminFrame.Of(AdminFrameKind.Answer, result, AdminJson.Default.AdminBackup);
}
