using ShardForge.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>Keys and rows for the workloads that back up. Any restore must bring back exactly those of its timestamp.</summary>
/// <remarks>
/// A token moves from key to key, and each move deletes its old key. The versions of those keys are known from the log entries, so a
/// restore is checked from the inside. The rows of a table with an index keep their sum.
/// </remarks>
internal sealed class Valuables(Dice dice, bool mayEncrypt = true)
{
    public const string Chain = "simulation";

    private const int Tokens = 6, Rows = 20, Heirlooms = 40;
    private const string Prefix = "token/";

    private readonly int _paddingBytes = dice.Pick(0, 300, 3_000);

    /// <summary>The encryption of some seeds. Deriving a key from a passphrase would take as long as the rest of a run.</summary>
    public BackupEncryption? Encryption { get; } = mayEncrypt && dice.OneIn(2) ? BackupEncryption.FromKeyWrapper(new KeyService()) : null;

    /// <summary>The timestamps at which a token has moved.</summary>
    public static IEnumerable<Timestamp> Moves => Keys.SelectMany(static key => key.Versions).Select(static each => each.Commit).Distinct();

    private static IEnumerable<KeyModel> Keys => Invariants.Store.Keys.Where(static key => key.Bytes.AsSpan().StartsWith("token/"u8));

    public static IObjectStore StoreOf(ShardForgeCluster db) => db.Node.Config.BackupStores[Chain].Store!;

    public static async Task CheckRowsAsync(ShardForgeCluster db, string? database = null)
    {
        await using ISqlSession sql =
            new AdoSession(await (database is null ? db.Sql : db.Sql.ForDatabase(database)).OpenConnectionAsync());
        List<string?[]> found = await sql.QueryAsync("select count(*), sum(gold) from vault where gold > -1000000");
        if (found[0][0] != $"{Rows}" || found[0][1] != "0")
            Report.Fail($"A restored vault has {found[0][0]} of {Rows} rows, with the sum {found[0][1]}.");
    }

    public async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        for (int token = 0; token < Tokens; token++)
            await db.PutAsync($"{Prefix}{token}/0", "0");

        // Each of these keys is a prefix of the next.
        WriteBatch heirlooms = new();
        for (int length = 0; length < Heirlooms; length++)
            heirlooms.Put($"{Prefix}~{new string('\0', length)}", new string('x', _paddingBytes));
        await db.WriteAsync(heirlooms);
        await sql.QueryAsync($"""
            create table if not exists vault (id serial primary key, gold int check (gold is not null), note text default 'none');
            create index if not exists by_gold on vault (gold);
            insert into vault select i, 0 from generate_series(1, {Rows}) i on conflict do nothing
            """);
    }

    public Task MoveAsync(Client client)
    {
        int token = client.Dice.Below(Tokens);
        if (client.Dice.OneIn(3))
        {
            string text = $"update vault set gold = gold + 2 * (id % 2) - 1 where id in ({(2 * token) + 1}, {(2 * token) + 2})";
            return client.SqlAsync(
                $"runs {text}", CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock, sql => sql.QueryAsync(text));
        }

        return client.CallAsync($"moves token {token}", CallKind.Writes | CallKind.MayConflict, async stop =>
        {
            await using ShardForgeTransaction transaction = await client.Db.BeginTransactionAsync(null, stop);
            (string key, _) = await transaction.ScanStringsAsync($"{Prefix}{token}/", null, stop).SingleAsync(stop);
            await transaction.DeleteAsync(key, stop);
            await transaction.PutAsync($"{Prefix}{token}/{int.Parse(key.Split('/')[^1]) + 1}", client.Dice.Letters(_paddingBytes), stop);
            await transaction.CommitAsync(stop);
        });
    }

    /// <summary>Restores all or a part of one moment into a new cluster, and checks it.</summary>
    public async Task RestoreAsync(IObjectStore store, Timestamp at)
    {
        RestoreOptions all = new() { Chain = Chain, AtTimestamp = at, Encryption = Encryption };
        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = dice.Pick(1, 2) });
        Report.Detail($"restores {at}");
        RestoreOptions[] parts = dice.OneIn(2) ? [all] : [all with { Range = KeyRange.Prefix(Prefix) }, all with { Tables = ["vault"] }];
        foreach (RestoreOptions part in parts)
            await restored.RestoreAsync(store, part);

        Dictionary<string, ulong> found = await restored.ScanAsync(KeyRange.Prefix(Prefix))
            .ToDictionaryAsync(static each => Convert.ToHexString(each.Key), static each => KeyModel.HashOf(each.Value));
        if (found.Count != Tokens + Heirlooms)
            Report.Fail($"A restore of {at} has {found.Count} keys, and not {Tokens + Heirlooms}.");

        // The model does not have the version of a commit whose lock is still there.
        foreach (KeyModel key in Keys.Where(static key => key.Holder is null))
        {
            if (key.VersionAt(at).Value != (found.TryGetValue(Convert.ToHexString(key.Bytes), out ulong value) ? value : null))
                Report.Fail($"A restore of {at} does not have {key} as it was written at {key.VersionAt(at).Commit}.");
        }

        await CheckRowsAsync(restored);
        await Administrator.CheckTablesAsync(restored);
    }

    private sealed class KeyService : IKeyWrapper
    {
        public string KeyName => Chain;

        public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            new([.. key.ToArray().Select(static each => (byte)~each)]);

        public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default) =>
            WrapAsync(wrapped, cancellationToken);
    }
}
