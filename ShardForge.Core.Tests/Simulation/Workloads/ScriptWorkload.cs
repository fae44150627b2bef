using System.Data.Common;
using System.Text.RegularExpressions;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>Scripts with known answers, each in a new database: those of <c>Scripts.txt</c>, and files with PostgreSQL's answers.</summary>
/// <remarks>
/// A fault may change an answer, because a lock is lost or a sequence has a gap. So a script that goes wrong while one can be felt runs
/// again, in the same kind of database, when none can. Any other wrong answer fails the run.
/// </remarks>
internal sealed partial class ScriptWorkload(Dice dice) : Workload
{
    private const int AmongFaultsMax = 2, AfterFaults = 4;
    private const string Divider = "\n----\n";
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock | CallKind.MayTimeOut;

    private static readonly string[] s_goldenFiles = [.. typeof(Scope).Assembly.GetManifestResourceNames()
        .Where(static name => name.StartsWith("Golden.", StringComparison.Ordinal)).Order(StringComparer.Ordinal)];

    private readonly List<Play> _due =
        [.. dice.Some(Script.Names, AfterFaults).Concat(dice.Some(s_goldenFiles, 2)).Select(name => Play.Draw(name, dice))];

    private int _databaseCount, _amongFaultsCount;

    public override IEnumerable<Func<Client, Task>> Roles => [PlayAsync];

    public override async Task AfterFaultsAsync(Client client, ISqlSession sql)
    {
        for (; _due is [Play play, ..]; _due.RemoveAt(0))
        {
            if (play.IsRepeated)
                await ErrorJudge.UntilAftermathEndsAsync();
            await RunAsync(client, sql, play);
        }
    }

    // Each script checks itself.
    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => Task.CompletedTask;

    [GeneratedRegex(@"^create role (?<name>\w+)", RegexOptions.Multiline | RegexOptions.ExplicitCapture)]
    private static partial Regex CreatedRole();

    [GeneratedRegex(@"\w+")]
    private static partial Regex Word();

    private static async Task<string?> RunGoldenAsync(ShardForgeDataSource database, string file)
    {
        using StreamReader reader = new(typeof(Scope).Assembly.GetManifestResourceStream(file)!);
        await using ShardForgeConnection connection = await database.OpenConnectionAsync();
        string text = await reader.ReadToEndAsync();

        // Roles belong to the whole cluster, so each database gets its own.
        HashSet<string> roles = [.. CreatedRole().Matches(text).Select(static match => match.Groups["name"].Value)];
        text = Word().Replace(text, word => roles.Contains(word.Value) ? $"{word.Value}_{connection.Database}" : word.Value);
        foreach (string part in text.Split("\n\n"))
        {
            if (part.Trim('\n').Split(Divider) is not [var statement, var expected])
                continue;

            // Only the SQLSTATE of an error is compared.
            string due = expected.StartsWith("ERROR ", StringComparison.Ordinal) ? expected[.."ERROR 00000".Length] : expected;
            if (await AnswerAsync(connection, statement, due) is var answer && answer != due)
                return $"'{statement}' gives '{answer}', and in PostgreSQL '{due}'.";
        }

        return null;
    }

    private static async Task<string> AnswerAsync(ShardForgeConnection connection, string statement, string due)
    {
        try
        {
            await using ShardForgeCommand command = new(statement, connection) { CommandTimeout = 0 };
            await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
            if (reader.FieldCount == 0)
                return reader.RecordsAffected < 0 ? "done" : $"{reader.RecordsAffected} rows";
            int[] columns = [.. Enumerable.Range(0, reader.FieldCount)];
            List<string> lines = [string.Join('|', columns.Select(i => $"{reader.GetName(i)} {reader.GetDataTypeName(i)}"))];
            while (await reader.ReadAsync())
                lines.Add(string.Join('|', columns.Select(i => reader.IsDBNull(i) ? "NULL" : reader.GetString(i))));
            return string.Join('\n', lines).TrimEnd('\n');
        }
        catch (DbException error) when (Script.IsAnswer(error, due))
        {
            return $"ERROR {error.SqlState}";
        }
    }

    private async Task PlayAsync(Client client)
    {
        if (_amongFaultsCount == AmongFaultsMax || !client.Dice.OneIn(10))
            return;

        // Restores among faults are the job of the workload "backup".
        string name = dice.Pick([.. Script.Names.Where(static each => !each.StartsWith("restore", StringComparison.Ordinal))]);
        _amongFaultsCount++;
        await client.SqlAsync($"runs the script {name}", Kind, sql => RunAsync(client, sql, Play.Draw(name, dice)));
    }

    private async Task RunAsync(Client client, ISqlSession sql, Play play)
    {
        (string name, string database, TimeSpan begun) = (play.Name, $"script{_databaseCount++}", Scheduler.RunningTime);
        await sql.QueryAsync($"create database {database} {play.Options}");
        string? wrong = s_goldenFiles.Contains(name) ? await RunGoldenAsync(client.Db.Sql.ForDatabase(database), name)
            : await new Script(client, database).RunAsync(name);
        client.Note($"has run the script {name}: {wrong ?? "all answers are right."}");
        Report.Count(wrong is null ? "scripts right" : "scripts wrong");
        if (wrong is null)
            await sql.QueryAsync($"drop database {database} with (force)");
        else if (play.IsRepeated || ErrorJudge.Since(begun) == Effects.None)
            Report.Fail($"In the script {name}, {wrong}");
        else
            _due.Add(play with { IsRepeated = true });
    }

    private sealed record Play(string Name, string Options, bool IsRepeated = false)
    {
        public static Play Draw(string name, Dice dice) => new(name, dice.Pick("", "colocation true", "colocation false"));
    }
}
