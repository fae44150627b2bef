using System.Buffers.Binary;
using System.Data.Common;
using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>One run of a script of <c>Scripts.txt</c>, which explains the format. Each of its sessions connects to any node.</summary>
internal sealed partial class Script(Client client, string database)
{
    private const string Title = "== ", Waits = "waits";
    private const int DataAt = 25;

    private static readonly string[] s_lines = [.. Scope.ReadLines("Scripts.txt")];

    private readonly SortedDictionary<char, WireSession> _sessions = [];
    private readonly Dictionary<char, Task<string>> _waiting = [];
    private readonly MemoryStore _backups = new();
    private string _last = "";

    public static IReadOnlyList<string> Names { get; } =
        [.. s_lines.Where(static line => line.StartsWith(Title, StringComparison.Ordinal)).Select(static line => line[Title.Length..])];

    /// <summary>Whether an error is an answer to compare, and not one of an outage or a bug, which <see cref="ErrorJudge"/> gets.</summary>
    public static bool IsAnswer(DbException error, string due) => due.EndsWith(error.SqlState!, StringComparison.Ordinal)
        || error.SqlState is not (['5', '3' or '7' or '8', ..] or ['0', '8', ..] or ['X', ..] or ErrorJudge.UnknownOutcome or "72000");

    /// <returns>The first wrong answer, or null.</returns>
    public async Task<string?> RunAsync(string name)
    {
        try
        {
            foreach (string line in s_lines.SkipWhile(line => line != Title + name).Skip(1)
                .TakeWhile(static line => !line.StartsWith(Title, StringComparison.Ordinal)))
            {
                GroupCollection step = Step().Match(line.Replace("{db}", database, StringComparison.Ordinal)
                    .Replace("{last}", _last, StringComparison.Ordinal)).Groups;
                (char session, string due) = (step["session"].Success ? step["session"].Value[0] : 'a', step["due"].Value);
                string answer = await TakeStepAsync(session, step["statement"].Value, due);
                if (step["due"].Success ? answer != due : answer.StartsWith('!'))
                    return $"'{line}' gives '{answer}'.";
                _last = step["due"].Success || answer is "none" or "void" ? _last : answer;
            }

            return null;
        }
        finally
        {
            foreach (WireSession session in _sessions.Values)
                await session.DisposeAsync();
        }
    }

    [GeneratedRegex("^((?<session>[a-z]): )?(?<statement>.*?)( => (?<due>.*))?$", RegexOptions.ExplicitCapture)]
    private static partial Regex Step();

    private static string Show(IEnumerable<string> rows) =>
        string.Join(' ', rows.DefaultIfEmpty("none")) is [_, ..] all ? all : "void";

    // An update of the key from 1 to 2 looks like UK(1,n)N(2,a), where n is NULL.
    private static string ShowChange(ReadOnlySpan<byte> message)
    {
        StringBuilder shown = new($"{(char)message[0]}");
        for (ReadOnlySpan<byte> rest = message[0] is (byte)'I' or (byte)'U' or (byte)'D' ? message[5..] : []; !rest.IsEmpty;)
        {
            shown.Append((char)rest[0]).Append('(');
            int left = BinaryPrimitives.ReadInt16BigEndian(rest[1..]);
            for (rest = rest[3..]; left-- > 0; shown.Append(left > 0 ? ',' : ')'))
            {
                char form = (char)rest[0];
                int end = form is 'n' or 'u' ? 1 : 5 + BinaryPrimitives.ReadInt32BigEndian(rest[1..]);
                shown.Append(end == 1 ? $"{form}" : end > 100 ? $"{end - 5} bytes"
                    : form == 't' ? Encoding.UTF8.GetString(rest[5..end]) : Convert.ToHexString(rest[5..end]));
                rest = rest[end..];
            }
        }

        return shown.ToString();
    }

    private async Task<string> TakeStepAsync(char session, string statement, string due)
    {
        Task<string> answer = statement == "..." ? _waiting[session] : AnswerAsync(session, statement, due);
        if (due != Waits)
            return await answer;
        _waiting[session] = answer;
        await Task.WhenAny(answer, Task.Delay(60));
        return answer.IsCompleted ? await answer : Waits;
    }

    private async Task<string> AnswerAsync(char name, string statement, string due)
    {
        try
        {
            if (statement.Split(' ') is [['\\', ..], ..] words)
                return await CommandAsync(name, words);
            WireSession session = _sessions.GetValueOrDefault(name) ?? await ConnectAsync(name, "shardforge", database);
            return statement.StartsWith("START_REPLICATION", StringComparison.Ordinal) ? await StreamAsync(session, statement, due)
                : Show((await session.SendAsync(new Query(statement)))
                    .Select(static row => string.Join('|', row.Select(static value => value ?? "null"))));
        }
        catch (DbException error) when (IsAnswer(error, due))
        {
            client.Note($"gets for {statement}: {error.Message}");
            return $"!{error.SqlState}";
        }
    }

    private async Task<string> CommandAsync(char name, string[] words)
    {
        switch (words)
        {
            case [@"\sleep", var milliseconds]:
                await Task.Delay(int.Parse(milliseconds, CultureInfo.InvariantCulture));
                break;
            case [@"\close"] when _sessions.Remove(name, out WireSession? closed):
                await closed.DisposeAsync();
                break;
            case [@"\connect", var user, var other]:
                await (_sessions.GetValueOrDefault(name)?.DisposeAsync() ?? default);
                await ConnectAsync(name, user, other);
                break;
            case [@"\read", var table]:
                return Show(await client.Db.Sql.ForDatabase(database).ReadTableAsync(table, await client.Db.GetFeedPositionAsync())
                    .Select(static row => string.Join('|', row.Columns.Select(column => $"{column}={row.Get<string?>(column)}")))
                    .Order(StringComparer.Ordinal).ToListAsync());
            case [@"\backup"]:
                await client.Db.BackupAsync(_backups, new() { Chain = database, Unencrypted = true });
                break;
            case [@"\restore", var table]:
                return await RestoreAsync(table);
            case [@"\drop-hold", var slot]:
                foreach (ReplicationSlot each in await ReplicationSlot.ReadAllAsync(client.Db.Node.Client, CancellationToken.None))
                    await (each.Name == slot ? client.Db.Admin.DropHoldAsync(each.HoldName) : Task.CompletedTask);
                break;
        }

        return "none";
    }

    private async Task<string> RestoreAsync(string table)
    {
        try
        {
            await client.Db.RestoreAsync(
                _backups,
                new() { Chain = database, Database = database, TargetDatabase = database, Tables = [table], AcceptDifferences = true });
            return "none";
        }
        catch (InvalidOperationException error) when (error.Message.EndsWith("No table was restored.", StringComparison.Ordinal))
        {
            client.Note(error.Message);
            return "refused";
        }
    }

    private async Task<WireSession> ConnectAsync(char name, string user, string to) => _sessions[name] =
        await client.OpenWireAsync($"statement_timeout\020s\0{(name >= 'r' ? "replication\0database\0" : "")}", user, to);

    // The stream confirms nothing. It ends with the commits that are due, or when it has passed the present.
    private async Task<string> StreamAsync(WireSession session, string command, string due)
    {
        ulong now = (await client.Db.GetFeedPositionAsync()).Timestamp.Value;
        int left = due.Split(' ').Count(static word => word == "C");
        List<string> changes = [];
        await session.StreamAsync(command, message =>
        {
            if (message[0] != 'w')
                return BinaryPrimitives.ReadUInt64BigEndian(message.AsSpan(1)) > now ? null : 0;
            if ((char)message[DataAt] is not ('B' or 'R' or 'Y'))
                changes.Add(ShowChange(message.AsSpan(DataAt)));
            return message[DataAt] == 'C' && --left <= 0 ? null : 0;
        });
        return Show(changes);
    }
}
