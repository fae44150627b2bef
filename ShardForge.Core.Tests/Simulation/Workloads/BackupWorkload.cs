using ShardForge.Backup;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>Full and incremental backups beside writes. Each one that succeeds must restore one snapshot that is not too old.</summary>
/// <remarks>A token moves from key to key, and each move deletes its old key. So a snapshot has every token exactly once.</remarks>
internal sealed class BackupWorkload : Workload
{
    private const int Tokens = 6, RestoresMax = 2;
    private const string Prefix = "token/", Chain = "simulation";

    private readonly MemoryStore _store = new();
    private readonly int[] _acknowledgedMoves = new int[Tokens];
    private readonly List<(Timestamp At, int[] MovesBefore)> _backups = [];

    public override IEnumerable<Func<Client, Task>> Roles => [MoveAsync, BackUpAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        for (int token = 0; token < Tokens; token++)
            await db.PutAsync($"{Prefix}{token}/0", "0");
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await BackUpAsync(db, isFull: false);
        foreach ((Timestamp at, int[] movesBefore) in _backups.TakeLast(RestoresMax))
        {
            await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(new() { ShardCount = 1 });
            await restored.RestoreAsync(_store, new() { Chain = Chain, AtTimestamp = at });
            for (int token = 0; token < Tokens; token++)
            {
                List<int> moves =
                    await restored.ScanStringsAsync($"{Prefix}{token}/").Select(static each => int.Parse(each.Value)).ToListAsync();
                if (moves is not [int only] || only < movesBefore[token])
                    Report.Fail($"The backup at {at} has token {token} at [{string.Join(' ', moves)}], after {movesBefore[token]} moves.");
            }
        }
    }

    private Task MoveAsync(Client client)
    {
        int token = client.Dice.Below(Tokens);
        return client.CallAsync($"moves token {token}", CallKind.Writes | CallKind.MayConflict, async stop =>
        {
            await using ShardForgeTransaction transaction = await client.Db.BeginTransactionAsync(null, stop);
            (string key, string moves) = await transaction.ScanStringsAsync($"{Prefix}{token}/", null, stop).SingleAsync(stop);
            int next = int.Parse(moves) + 1;
            await transaction.DeleteAsync(key, stop);
            await transaction.PutAsync($"{Prefix}{token}/{next}", $"{next}", stop);
            await transaction.CommitAsync(stop);
            _acknowledgedMoves[token] = Math.Max(_acknowledgedMoves[token], next);
        });
    }

    private Task BackUpAsync(Client client) => client.Node.Process.Host.Index != 0 || !client.Dice.OneIn(10) ? Task.CompletedTask
        : client.CallAsync("makes a backup", CallKind.Writes, _ => BackUpAsync(client.Db, client.Dice.OneIn(4)));

    private async Task BackUpAsync(ShardForgeCluster db, bool isFull)
    {
        int[] movesBefore = [.. _acknowledgedMoves];
        _backups.Add(((await db.BackupAsync(_store, new() { Chain = Chain, Full = isFull })).Timestamp, movesBefore));
    }
}
