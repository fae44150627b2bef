using System.Buffers.Binary;
using ShardForge.Sql.Executor.Search;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.IndexMethods;

public sealed class PostingMergeTests
{
    [Test]
    public void A_paused_merge_serves_only_the_page_that_starts_where_it_stopped()
    {
        (PausedMerges paused, object shard) = (new(), new());
        PostingMerge merge = new(new OneToken([1]), head: [], rowHeadBytes: 0, start: [7], blockMin: 1, default);
        paused.Keep(shard, merge);
        Assert.That(paused.Take(new object(), [7]), Is.Null, "another shard");
        Assert.That(paused.Take(shard, [7]), Is.SameAs(merge));
        Assert.That(paused.Take(shard, [7]), Is.Null, "a second request for the same page");
        paused.Keep(shard, merge);
        Assert.That(paused.Take(shard, [3]), Is.Null, "a repeated request for an earlier page");
    }

    [Test]
    public void A_range_of_tokens_with_more_rows_than_a_block_gives_each_row_once()
    {
        const int Rows = 100_000, Tokens = 6;
        TokenColumn column = new(0, SqlTypes.Int4, new ScalarTokenizer());
        PostingMerge merge = new(column.HasBetween(low: null, high: null), head: [], rowHeadBytes: 0, start: [], blockMin: 1, default);
        List<int> found = [];

        for (MergeOutcome outcome = merge.Step(); outcome != MergeOutcome.End; outcome = merge.Step())
        {
            if (outcome == MergeOutcome.Starved)
                Load(merge.Starved.Single());
            if (outcome != MergeOutcome.Match)
                continue;
            found.Add(BinaryPrimitives.ReadInt32BigEndian(merge.Row));
            merge.Pass();
        }

        Assert.That(found, Is.EqualTo(Enumerable.Range(0, Rows)));

        // Each row has two tokens. Like a real scan, this reads only the requested range, and stops when the list is full.
        void Load(PostingList list)
        {
            KeyRange range = list.BeginBlock(merge.Row);
            for (int token = 0; token < Tokens; token++)
            {
                byte[] key = [.. column.Has([(byte)token]).Token, .. new byte[sizeof(int)]];
                for (int row = token / 2; row < Rows && !list.IsFull; row += Tokens / 2)
                {
                    BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(^sizeof(int)..), row);
                    if (range.Contains(key))
                        list.Add(key, []);
                }
            }

            list.EndBlock();
        }
    }
}
