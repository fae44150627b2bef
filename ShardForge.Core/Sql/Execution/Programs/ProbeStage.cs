using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>Looks each row up in the table of a hash join, which is in memory, and hands on the pairs.</summary>
/// <remarks><paramref name="Seed"/>: has the NULLs for a row of an outer join that finds nothing.</remarks>
internal sealed record ProbeStage(HashJoinNode Join, JoinTable Table, int[] BuildPlaces, SqlValue[] Seed, RowStage Next) : RowStage
{
    public override RowSink Begin(StatementRun run) => new Sink(this, Next.Begin(run), run);

    private sealed class Sink(ProbeStage stage, RowSink next, StatementRun run) : RowSink
    {
        private readonly SqlValue[] _key = new SqlValue[stage.Join.Keys.Length];
        private readonly bool _hasConditions = stage.Join.Conditions.Count > 0;

        public override bool IsFull => next.IsFull;

        public override void Add(SqlValue[] row)
        {
            bool isAlone = true;
            if (JoinTable.TryEvaluate(stage.Join.Keys, row, run, _key))
            {
                foreach (SqlValue[] entry in stage.Table.Find(_key))
                {
                    run.Cancellation.ThrowIfCancellationRequested();
                    stage.Table.CopyTo(entry, row);
                    if (_hasConditions && !FilterNode.Holds(stage.Join.Conditions, row, run))
                        continue;
                    isAlone = false;
                    next.Add(row);
                }
            }

            if (!isAlone || !stage.Join.KeepsProbe)
                return;
            foreach (int place in stage.BuildPlaces)
                row[place] = stage.Seed[place];
            next.Add(row);
        }

        public override List<SqlValue[]> Finish() => next.Finish();
    }
}
