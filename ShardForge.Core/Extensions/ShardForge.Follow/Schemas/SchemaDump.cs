using System.ComponentModel;
using System.Diagnostics;
using System.Text;
using Npgsql;
using ShardForge.Cli.Sql;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>Creates the source's schema at the target, from the output of <c>pg_dump</c>.</summary>
internal static class SchemaDump
{
    private const int ShownCharactersMax = 100;

    /// <summary>Runs the dump in the target's open transaction, and goes on after errors, so that it finds them all.</summary>
    /// <returns>Whether there was a dump.</returns>
    public static async Task<bool> LoadAsync(
        Link source, Link target, FollowOptions options, Findings findings, CancellationToken cancellationToken)
    {
        if (await DumpAsync(source.Endpoint, options, findings, cancellationToken) is not { } dump)
            return false;
        List<string> superusers = await source.ListAsync("select rolname from pg_roles where rolsuper");
        List<string> absent = [.. (await source.ListAsync("select rolname from pg_roles"))
            .Except(await target.ListAsync("select rolname from pg_roles"))];
        int failures = 0, dependents = 0;
        foreach (ScriptItem statement in StatementSplitter.ItemsOf(dump)
            .Where(static item => !item.IsCommand && !item.Text.Contains($" {Fence.Prefix}", StringComparison.Ordinal)))
        {
            if (await target.TryAsync(() => target.ExecuteAsync(Protect(statement.Text))) is not { } refusal)
                continue;
            string head = statement.Text.Split('\n')[0].TrimEnd(' ', '(', ';', '\r');
            head = head.Length > ShownCharactersMax ? $"{head[..ShownCharactersMax]}…" : head;
            if (absent.Find(role => refusal.Reason == $"42704: role \"{role}\" does not exist") is { } role)
            {
                // Another owner's SECURITY DEFINER functions would gain privileges if they belonged to the target's superuser.
                if (superusers.Contains(role) && statement.Head[0] is "ALTER" or "GRANT" or "REVOKE")
                    findings.Note($"The target has no superuser {role}, so its objects belong to the role that follows.");
                else
                    findings.Difference($"The target lacks the role {role}. Create it (pg_dumpall --roles-only), or pass --no-owner.");
            }
            else if (refusal.SqlState == PostgresErrorCodes.DuplicateSchema)
            {
                findings.Note($"The target keeps its own schema instead of: {head}");
            }
            else if (refusal.SqlState is PostgresErrorCodes.DuplicateObject or PostgresErrorCodes.DuplicateFunction
                or PostgresErrorCodes.DuplicateTable)
            {
                findings.Difference($"The target has an object of its own in the place of \"{head}\". Drop it there.");
            }
            else if (refusal.Reason.StartsWith("22023: unrecognized parameter", StringComparison.Ordinal) && statement.Head[0] == "ALTER")
            {
                // Vendors' builds have options of their own for tables and columns.
                findings.Note($"The target does without a storage option ({refusal.Reason}).");
            }
            else if (failures > 0 && refusal.SqlState == PostgresErrorCodes.UndefinedTable)
            {
                dependents++;
            }
            else if (statement.Head[0] != "SET")
            {
                failures++;
                findings.Difference($"The target refuses \"{head}\": {refusal.Reason}");
            }
        }

        if (dependents > 0)
            findings.Difference($"{dependents} more statements need a table or view that could not be created.");
        return true;
    }

    // Npgsql splits a command at the semicolons of such a body, but not at those in a string.
    private static string Protect(string statement) => statement.Contains("BEGIN ATOMIC", StringComparison.Ordinal)
        ? $"do {Link.Literal($"begin execute {Link.Literal(statement)}; end")}" : statement;

    private static async Task<string?> DumpAsync(
        Endpoint source, FollowOptions options, Findings findings, CancellationToken cancellationToken)
    {
        ProcessStartInfo start = new(options.PgDump,
        [
            "--schema-only", "--no-password", "--encoding=UTF8", "--no-publications", "--no-subscriptions", "--no-tablespaces",
            "--exclude-schema=shardforge_follow*", .. options.NoOwner ? ["--no-owner", "--no-privileges"] : Array.Empty<string>(),
        ])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            StandardOutputEncoding = Encoding.UTF8,
        };
        source.Describe(start.Environment);
        const string Remedy = "Name one that is not older than the source with --pg-dump, or create the tables at the target yourself.";
        try
        {
            ProcessTextOutput dump = await Process.RunAndCaptureTextAsync(start, cancellationToken);
            cancellationToken.ThrowIfCancellationRequested();
            if (dump.ExitStatus.ExitCode == 0)
                return dump.StandardOutput;
            findings.Problem($"pg_dump failed ({dump.StandardError.Trim().ReplaceLineEndings("; ")}). {Remedy}");
        }
        catch (Win32Exception)
        {
            findings.Problem($"The schema needs pg_dump, but '{options.PgDump}' cannot be started. {Remedy}");
        }

        return null;
    }
}
