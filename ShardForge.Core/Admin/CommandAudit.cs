using System.Globalization;
using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>Writes administrators' commands to the audit log.</summary>
internal static class CommandAudit
{
    public static Task<T> RunAsync<T>(this AuditLog audit, AdminRequest request, Func<Task<T>> run) =>
        IsAudited(request) ? audit.RunCommandAsync(Describe(request), run) : run();

    public static Task RunAsync(this AuditLog audit, AdminRequest request, Func<Task> run) =>
        IsAudited(request) ? audit.RunCommandAsync(Describe(request), run) : run();

    // The exceptions are listed, so that a new command is audited unless somebody decides otherwise.
    private static bool IsAudited(AdminRequest request) => request.Command switch
    {
        // Tools poll these, and they show no stored data.
        AdminCommand.Status or AdminCommand.Tasks or AdminCommand.Locks or AdminCommand.Ping or AdminCommand.Locate
            or AdminCommand.Metrics or AdminCommand.Settings or AdminCommand.SettingHistory or AdminCommand.Backups
            or AdminCommand.Archives or AdminCommand.Databases or AdminCommand.Tables or AdminCommand.TablesInDatabase
            or AdminCommand.Statements or AdminCommand.SlowStatements or AdminCommand.Sessions or AdminCommand.Events
            or AdminCommand.PurgeStatus => false,

        // The event history logs the action.
        AdminCommand.RecordAction => false,

        // The other commands ignore the flag, and run.
        AdminCommand.MoveLeader or AdminCommand.SplitShard or AdminCommand.RemoveNode or AdminCommand.DrainNode or AdminCommand.CancelTask
            or AdminCommand.CancelSession or AdminCommand.SetSetting or AdminCommand.BackupNow or AdminCommand.FinishUpgrade =>
            !request.DryRun,
        _ => true,
    };

    /// <summary>Names a command and its arguments, such as <c>MoveLeader shard=3 node=n2</c>, without keys, values or passphrase.</summary>
    private static string Describe(AdminRequest request)
    {
        (string Name, object? Value)[] arguments =
        [
            ("shard", request.Shard), ("node", request.Node), ("task", request.TaskId), ("process", request.ProcessId),
            ("ends", request.Ends ? "true" : null), ("name", request.Name),
            ("value", request.Command == AdminCommand.SetSetting ? request.Text : null), ("chain", request.Chain),
            ("folder", request.Folder), ("database", request.Database), ("target", request.TargetDatabase),
            ("tables", request.Tables is [_, ..] tables ? string.Join(',', tables) : null), ("writes", request.Writes?.Count),
        ];
        return string.Concat(arguments.Where(static each => each.Value is not null)
            .Select(static each => string.Create(CultureInfo.InvariantCulture, $" {each.Name}={each.Value}"))
            .Prepend($"{request.Command}"));
    }
}
