using NpgsqlTypes;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

internal enum Stage
{
    /// <summary>A finish in the other direction has prepared this stream. It may run only once that finish is complete.</summary>
    Reserved,
    Active,
    Finished,

    /// <summary>The source has yet to be cleaned up.</summary>
    Abandoned,
}

/// <summary>A table of the source with its counterpart.</summary>
internal sealed class FollowedTable(Relation source, Relation target)
{
    public Relation Source => source;

    public Relation Target => target;

    /// <summary>The copy has all transactions that committed before this position, and no other. It is null until there is one.</summary>
    public NpgsqlLogSequenceNumber? CopiedAt { get; set; }
}

internal sealed record StoredTable(uint Target, TableFile File, string Shape, NpgsqlLogSequenceNumber? CopiedAt);

/// <summary>All that a follower remembers. It is in the target's schema <c>shardforge_follow</c>, and commits with the rows.</summary>
/// <remarks>
/// Each attempt writes a new <c>owner</c> before it reads the rest, and each of its transactions locks that row and checks the owner.
/// So a commit of an earlier attempt, even one whose outcome was unknown or whose process was paused, either precedes the takeover and
/// is seen, or fails. That is why nothing is applied twice.
/// </remarks>
/// <param name="Name">The name of the slot and the publication at the source.</param>
/// <param name="Stage">What may be done.</param>
/// <param name="Owner">The only attempt that may write.</param>
/// <param name="Position">All transactions that committed before it are applied. It is null until there is a slot.</param>
/// <param name="AppliedUntil">The source's time of the last applied commit.</param>
internal sealed record FollowState(string Name, Stage Stage, string Owner, NpgsqlLogSequenceNumber? Position, DateTimeOffset? AppliedUntil)
{
    public const string Schema = "shardforge_follow";

    private const string Writers = "from pg_stat_activity where datname = current_database() and application_name";

    /// <summary>The <see cref="DatabaseSchema.Fingerprint"/> of the target when only the follower had written its rows.</summary>
    public required string Fingerprint { get; init; }

    /// <summary>The <c>application_name</c> of an attempt's sessions at the target.</summary>
    public static string LabelOf(string owner) => $"shardforge follow {owner} writer";

    public static async Task<FollowState?> ReadAsync(Link target)
    {
        if (!await target.ExistsAsync($"select from pg_namespace where nspname = '{Schema}'"))
            return null;
        string?[] row = (await target.QueryAsync($"select name, stage, owner, lsn, applied_until, fingerprint from {Schema}.state"))[0];
        return new(row[0]!, Enum.Parse<Stage>(row[1]!), row[2]!, ParseLsn(row[3]), row[4] is { } time ? DateTimeOffset.Parse(time) : null)
        {
            Fingerprint = row[5] ?? "",
        };
    }

    public static async Task<FollowState> CreateAsync(Link target, Stage stage, string owner, string fingerprint)
    {
        string name = $"{Schema}_{Guid.NewGuid().ToString("N")[..12]}";
        await target.ExecuteAsync($"""
            create schema {Schema};
            create table {Schema}.state (
              name text primary key, stage text not null, owner text not null, lsn text, applied_until text, fingerprint text);
            create table {Schema}.tables (source text primary key, target text not null, file text not null, shape text not null, lsn text);
            create table {Schema}.objects (name text primary key, source text not null, target text);
            create table {Schema}.sequences (name text primary key, value text not null);
            insert into {Schema}.state values ('{name}', '{stage}', '{owner}')
            """);
        return new(name, stage, owner, null, null) { Fingerprint = fingerprint };
    }

    public static Task DropAsync(Link target) => target.ExecuteAsync($"drop schema if exists {Schema} cascade");

    public static async Task<Dictionary<uint, StoredTable>> ReadTablesAsync(Link target) =>
        (await target.QueryAsync($"select source, target, file, shape, lsn from {Schema}.tables")).ToDictionary(
            static row => uint.Parse(row[0]!),
            static row => new StoredTable(uint.Parse(row[1]!), TableFile.Parse(row[2]!), row[3]!, ParseLsn(row[4])));

    public static async Task<Dictionary<string, AgreedObject>> ReadObjectsAsync(Link target) =>
        (await target.QueryAsync($"select name, source, target from {Schema}.objects"))
            .ToDictionary(static row => row[0]!, static row => new AgreedObject(row[1]!, row[2]));

    public static Task WriteTablesAsync(Link target, IEnumerable<FollowedTable> tables) =>
        ReplaceAsync(target, "tables", [.. tables.Select(static table =>
            new[] { $"{table.Source.Id}", $"{table.Target.Id}", $"{table.Source.File}", table.Source.Shape, table.CopiedAt?.ToString() })]);

    public static Task WriteObjectsAsync(Link target, Dictionary<string, AgreedObject> objects) =>
        ReplaceAsync(target, "objects", [.. objects.Select(static entry => new[] { entry.Key, entry.Value.Source, entry.Value.Target })]);

    /// <summary>Stores one of the <see cref="Remarks"/>, in the open transaction.</summary>
    public static Task AddRemarkAsync(Link target, string remark) =>
        target.ExecuteAsync($"insert into {Schema}.objects values ($1, '', null) on conflict do nothing", remark);

    /// <summary>Replaces all rows of one of the schema's tables, in the open transaction.</summary>
    private static async Task ReplaceAsync(Link target, string table, string?[][] rows)
    {
        await target.ExecuteAsync($"delete from {Schema}.{table}");
        if (rows.Length == 0)
            return;
        object[] columns = [.. rows[0].Select((_, at) => Array.ConvertAll(rows, row => row[at]))];
        string parameters = string.Join(", ", columns.Select(static (_, at) => $"${at + 1}"));
        await target.ExecuteAsync($"insert into {Schema}.{table} select * from unnest({parameters})", columns);
    }

    public Task<bool> IsOwnerConnectedAsync(Link target) => target.ExistsAsync($"select {Writers} = $1", LabelOf(Owner));

    public async Task<FollowStatus> DescribeAsync(Link target)
    {
        StoredTable[] tables = [.. (await ReadTablesAsync(target)).Values];
        FollowPhase phase = Stage == Stage.Finished ? FollowPhase.Finished : Stage == Stage.Abandoned ? FollowPhase.None
            : Position is { } position && Array.TrueForAll(tables, table => table.CopiedAt <= position) ? FollowPhase.Following
            : FollowPhase.Copying;
        return new(phase, Name, await IsOwnerConnectedAsync(target), tables.Count(static table => table.CopiedAt is not null),
            tables.Length, AppliedUntil);
    }

    /// <summary>Makes an attempt the owner, and ends the sessions of all others, which may hold locks.</summary>
    /// <returns>The state as it is from then on.</returns>
    public async Task<FollowState> TakeOverAsync(Link target, string owner)
    {
        await target.ExecuteAsync(
            $"select pg_terminate_backend(pid) {Writers} like $1 and application_name <> $2 and pg_has_role(usesysid, 'usage')",
            LabelOf("%"), LabelOf(owner));
        await target.ExecuteAsync($"update {Schema}.state set owner = $2 where name = $1", Name, owner);
        return await ReadAsync(target) is { } state && state.Owner == owner ? state : throw Displaced();
    }

    /// <summary>Commits the open transaction together with this state, if the attempt still owns the target.</summary>
    public async Task CommitAsync(Link target)
    {
        int count = await target.ExecuteAsync(
            $"update {Schema}.state set stage = $3, lsn = nullif($4, ''), applied_until = nullif($5, ''), fingerprint = $6 "
            + "where name = $1 and owner = $2", Name, Owner, $"{Stage}", $"{Position}", $"{AppliedUntil:O}", Fingerprint);
        await target.ExecuteAsync(count == 1 ? "commit" : throw Displaced());
    }

    /// <summary>Commits the open transaction, which has copied a table, if the attempt still owns the target.</summary>
    public async Task CommitCopyAsync(Link target, Relation table, NpgsqlLogSequenceNumber? position)
    {
        if (position is not null)
            await target.ExecuteAsync($"update {Schema}.tables set lsn = $2 where source = $1", $"{table.Id}", $"{position}");
        await HoldAsync(target);
        await target.ExecuteAsync("commit");
    }

    /// <summary>Throws unless the attempt still owns the target, which it then does until the open transaction ends.</summary>
    public async Task HoldAsync(Link target)
    {
        if (await target.ScalarAsync($"select owner from {Schema}.state where name = $1 for share", Name) != Owner)
            throw Displaced();
    }

    private static RestartException Displaced() => new("Another command has taken the target over.");

    private static NpgsqlLogSequenceNumber? ParseLsn(string? text) => text is null ? null : NpgsqlLogSequenceNumber.Parse(text);
}
