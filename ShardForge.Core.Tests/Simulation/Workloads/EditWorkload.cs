using System.Collections.Immutable;
using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Long transactions on keys, with savepoints and range deletes. Each read must agree with the transaction's own writes.</summary>
/// <remarks>A commit also stores a hash of all keys of its draft, which the next transaction checks.</remarks>
internal sealed class EditWorkload(Dice dice) : Workload
{
    private const int Drafts = 4;

    private readonly int _keys = dice.Pick(10, 80), _valueBytesMax = dice.Pick(4, 400);

    public override IEnumerable<Func<Client, Task>> Roles => [EditAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await using ShardForgeTransaction snapshot = await db.BeginTransactionAsync();
        for (int draft = 0; draft < Drafts; draft++)
            await ReadAsync(snapshot, draft);
    }

    private static string? HashOf(ImmutableSortedDictionary<string, string> keys) =>
        keys.IsEmpty ? null : $"{KeyModel.HashOf(Encoding.UTF8.GetBytes(string.Join(' ', keys)))}";

    private static async Task<ImmutableSortedDictionary<string, string>> ReadAsync(ShardForgeTransaction transaction, int draft)
    {
        ImmutableSortedDictionary<string, string> keys =
            (await transaction.ScanStringsAsync($"draft/{draft}/").ToListAsync()).ToImmutableSortedDictionary(StringComparer.Ordinal);
        if (await transaction.GetStringAsync($"draft-hash/{draft}") != HashOf(keys))
            Report.Fail($"The key draft-hash/{draft} does not agree with the keys of its draft.");
        return keys;
    }

    private Task EditAsync(Client client)
    {
        int draft = client.Dice.Below(Drafts);
        IsolationLevel isolation = client.Dice.Pick(IsolationLevel.Snapshot, IsolationLevel.Serializable);
        return client.CallAsync($"edits draft {draft} at {isolation}", CallKind.Writes | CallKind.MayConflict, async token =>
        {
            await using ShardForgeTransaction transaction =
                await client.Db.BeginTransactionAsync(new() { Isolation = isolation, Timeout = TimeSpan.FromMinutes(1) }, token);
            Editor editor = new(this, transaction, draft, client.Dice) { Keys = await ReadAsync(transaction, draft) };
            for (int left = client.Dice.Pick(2, 8, 30); left > 0; left--)
                await (client.Dice.OneIn(2) ? editor.WriteAsync() : editor.ReadAsync());
            await (HashOf(editor.Keys) is { } hash ? transaction.PutAsync($"draft-hash/{draft}", hash, token)
                : transaction.DeleteAsync($"draft-hash/{draft}", token));
            await (client.Dice.OneIn(8) ? transaction.RollbackAsync(token) : transaction.CommitAsync(token));
        });
    }

    private sealed class Editor(EditWorkload sizes, ShardForgeTransaction transaction, int draft, Dice dice)
    {
        private readonly List<(TransactionSavepoint Savepoint, ImmutableSortedDictionary<string, string> Keys)> _savepoints = [];

        public required ImmutableSortedDictionary<string, string> Keys { get; set; }

        public async Task WriteAsync()
        {
            int choice = dice.Below(8);
            if (choice == 0)
            {
                _savepoints.Add((transaction.SetSavepoint(), Keys));
            }
            else if (choice == 1 && _savepoints.Count > 0 && dice.Between(1, _savepoints.Count) is var kept)
            {
                _savepoints.RemoveRange(kept, _savepoints.Count - kept);
                transaction.RollbackTo(_savepoints[^1].Savepoint);
                Keys = _savepoints[^1].Keys;
            }
            else if (choice == 2)
            {
                // A loop that takes the first keys of a range, as that of a queue does.
                await DeleteAsync(await ScanAsync(AnyRange(), new() { Limit = dice.Pick(1, 5) }));
            }
            else if (choice == 3 && AnyRange() is var range)
            {
                string[] due = [.. Within(range).Select(static each => each.Key)];
                if (await transaction.DeleteRangeAsync(range) is var count && count != due.Length)
                    Report.Fail($"A transaction deletes {count} keys of draft {draft} in a range that has {due.Length}.");
                Keys = Keys.RemoveRange(due);
            }
            else
            {
                foreach (string key in AnyKeys())
                {
                    Keys = Keys.SetItem(key, dice.Letters(dice.Below(sizes._valueBytesMax)));
                    await transaction.PutAsync(key, Keys[key]);
                }
            }
        }

        public async Task ReadAsync()
        {
            if (dice.OneIn(2))
            {
                await ScanAsync(AnyRange(), new() { Reverse = dice.OneIn(3), Limit = dice.Pick<int?>(null, 1, 7) });
                return;
            }

            string[] keys = AnyKeys();
            byte[]?[] values = keys is [string only] ? [await transaction.GetAsync(only)] : await transaction.GetManyAsync(keys);
            foreach ((string key, byte[]? value) in keys.Zip(values))
            {
                if ((value is null ? null : Encoding.UTF8.GetString(value)) != Keys.GetValueOrDefault(key))
                    Report.Fail($"A transaction does not read the value that {key} has after its own writes.");
            }
        }

        private byte[] KeyOf(int number) => Encoding.UTF8.GetBytes($"draft/{draft}/{number:00}");

        private string[] AnyKeys() =>
            [.. Enumerable.Range(0, dice.Pick(1, 1, 3, 20)).Select(_ => Encoding.UTF8.GetString(KeyOf(dice.Below(sizes._keys))))];

        private KeyRange AnyRange() => (dice.OneIn(2) ? 0 : dice.Below(sizes._keys)) is var first && dice.OneIn(2)
            ? KeyRange.Between(KeyOf(first), KeyOf(99)) : KeyRange.Between(KeyOf(first), KeyOf(first + dice.Between(1, 15)));

        private IEnumerable<KeyValuePair<string, string>> Within(KeyRange range) =>
            Keys.Where(each => range.Contains(Encoding.UTF8.GetBytes(each.Key)));

        private async Task DeleteAsync(List<KeyValuePair<string, string>> entries)
        {
            foreach ((string key, _) in entries)
            {
                await transaction.DeleteAsync(key);
                Keys = Keys.Remove(key);
            }
        }

        private async Task<List<KeyValuePair<string, string>>> ScanAsync(KeyRange range, ScanOptions options)
        {
            List<KeyValuePair<string, string>> found = await transaction.ScanAsync(range, options)
                .Select(static each => KeyValuePair.Create(Encoding.UTF8.GetString(each.Key), Encoding.UTF8.GetString(each.Value)))
                .ToListAsync();
            if (!found.SequenceEqual((options.Reverse ? Within(range).Reverse() : Within(range)).Take(options.Limit ?? int.MaxValue)))
                Report.Fail($"A scan with {options} finds {string.Join(' ', found.Select(static each => each.Key))} in error.");
            return found;
        }
    }
}
