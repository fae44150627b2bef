using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.Databases;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Which numbers a sequence gives at its bounds, from its cache, and under the definition that applies (R75, R77).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SequenceNumberingTests
{
    [Test]
    public void A_run_begins_with_the_next_number_and_ends_at_the_bound_without_overflow([Values] bool cycles, [Values] bool isCalled)
    {
        long[] values = [long.MinValue, long.MinValue + 1, -7, -1, 1, 2, 9, long.MaxValue - 1, long.MaxValue];
        foreach ((long min, long max, long increment, long last) in
            from min in values from max in values from increment in values from last in values select (min, max, increment, last))
        {
            if (min >= max || last < min || last > max)
                continue;
            SequenceRule rule = new(1, 1, min, increment, min, max, cycles);
            NumberRun run = rule.After(new SequenceState(last, isCalled));
            Int128 next = isCalled ? (Int128)last + increment : last;
            Int128? first = Fits(next) ? next : !cycles ? null : increment > 0 ? min : max;
            Int128 end = run.First + ((Int128)(run.Count - 1) * increment);
            bool isRight = first is null ? run.Count == 0
                : run.First == first && run.Count > 0 && end == run.Last && (run.Count == long.MaxValue || !Fits(end + increment));
            Assert.That(isRight && (first is null || Fits(end)), Is.True, $"{rule} after {last}: {run}");

            bool Fits(Int128 number) => number >= min && number <= max;
        }
    }

    [Test]
    public void A_request_for_numbers_carries_the_whole_rule_and_the_id_of_its_state_tells_the_slot()
    {
        foreach (Slot slot in (Slot[])[new(0), new(1), SystemTables.Slot, new(SlotRange.All.Last)])
        {
            foreach (long storage in (long[])[-1, 1 - (1L << 44)])
            {
                SequenceRule rule = new(1, SequenceState.IdOf(storage, slot), 3, -4, -5, 6, true) { Database = DatabaseId.Create(20_000) };
                Assert.That(SequenceMessages.ReadTake(SequenceMessages.WriteTake(rule, SequenceScope.Altered, 1L << 40)),
                    Is.EqualTo((SequenceScope.Altered, rule, 1L << 40)));
                Assert.That(SequenceState.SlotOf(rule.StateId), Is.EqualTo(slot));
            }
        }
    }

    [Test]
    public async Task R75_calls_that_share_requests_get_each_number_once_and_none_only_at_the_end([Values(1, 7)] int cache)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync($"create sequence s increment -2 minvalue -99 cache {cache}");
        Sequence sequence = (await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default)).Sequences.Single();

        List<long>[] drawn = await Task.WhenAll(Enumerable.Range(1, 6).Select(async count =>
        {
            List<long> own = [];
            while (await node.Node.Sql.Sequences.TakeAsync(sequence, SequenceScope.Committed, count, default) is { Count: > 0 } run)
            {
                Assert.That(run.Count, Is.AtMost(count));
                own.AddRange(Enumerable.Range(0, (int)run.Count).Select(i => run.First + (i * run.Increment)));
            }

            return own;
        })).WaitAsync(SqlCalls.Limit);

        Assert.That(drawn, Is.All.Ordered.Descending);
        Assert.That(drawn.SelectMany(static own => own), Is.EquivalentTo(Enumerable.Range(0, 50).Select(static i => -1L - (2 * i))));
    }

    [Test]
    public async Task Cached_numbers_do_not_outlive_the_definition_or_the_position_that_they_were_drawn_under()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("create sequence s cache 10");
        (string Change, string Numbers)[] steps =
        [
            ("", "1 2"), ("alter sequence s increment 5;", "15 20"), ("select from setval('s', 100);", "105 110"),
            ("alter sequence s restart 7;", "7 12"), ("alter sequence s cache 1;", "57 62"),
        ];
        foreach ((string change, string numbers) in steps)
        {
            await node.RunAsync($"{change} select 1");
            Assert.That(await session.RunAsync("select nextval('s'); select nextval('s')"), Is.EqualTo(numbers), change);
        }
    }

    [Test]
    public async Task Currval_follows_each_sequence_and_lastval_the_one_that_was_called_last()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create sequence s0; create sequence s1; create sequence s2");
        await using ShardForgeConnection session = await node.OpenAsync("select nextval('s0'), nextval('s1'), nextval('s2')");
        Random random = new(3);
        (int[] shown, int[] next, int last) = ([1, 1, 1], [2, 2, 2], 2);
        for (int step = 0; step < 50; step++)
        {
            (int i, int value, int kind) = (random.Next(3), random.Next(1, 1_000), random.Next(5));
            await (kind == 2 ? node.RunAsync($"select nextval('s{i}')")
                : session.RunAsync(kind < 2 ? $"select setval('s{i}', {value}, {kind == 1})" : $"begin; select nextval('s{i}'); rollback"));
            (shown[i], next[i], last) = kind switch
            {
                0 => (shown[i], value, last),
                1 => (value, value + 1, last),
                2 => (shown[i], next[i] + 1, last),
                _ => (next[i], next[i] + 1, i),
            };
            Assert.That(await session.RunAsync("select currval('s0'), currval('s1'), currval('s2'), lastval()"),
                Is.EqualTo(string.Join('|', shown.Append(shown[last]))), $"step {step}");
        }
    }

    [Test]
    public async Task R77_the_copies_of_a_sequence_follow_their_own_definitions_also_before_the_commit()
    {
        const string Next = "select nextval('s')";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await node.RunAsync("create database a");
        await node.RunInAsync("a", $"create sequence s; {Next}");
        await node.RunAsync("create database b template a");
        Assert.That(await node.RunInAsync("a", Next), Is.EqualTo("2"));

        Assert.That(await node.RunInAsync("b", $"begin; alter sequence s increment 10; {Next}; savepoint p; "
            + $"alter sequence s restart 500; {Next}; rollback to p; {Next}; commit"), Is.EqualTo("11 500 21"));
        for (int i = 3; i < 6; i++)
            Assert.That($"{await node.RunInAsync("a", Next)} {await node.RunInAsync("b", Next)}", Is.EqualTo($"{i} {i}1"));
    }

    [Test]
    public async Task The_creator_of_a_sequence_locks_it_like_any_caller_once_it_has_committed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection creator = await node.OpenAsync("select 1");
        foreach (string name in (string[])["s", "t"])
        {
            await creator.RunAsync($"begin; create sequence {name}; select nextval('{name}'); commit");
            await creator.RunAsync($"begin; select nextval('{name}')");
            await node.RunAfterCommitOfAsync(creator, $"alter sequence {name} increment 10");
            Assert.That(await creator.RunAsync($"select nextval('{name}')"), Is.EqualTo("12"));
        }
    }
}
