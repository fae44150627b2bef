using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Carries the values of sequences, which the stream does not have.</summary>
/// <remarks>
/// They are set only for a migration and at the finish, because <c>setval</c> is not transactional. Meanwhile their values are noted in
/// the state, for a finish without the source.
/// </remarks>
internal sealed class Sequences(Link source, Link target, DatabaseSchema ours, DatabaseSchema theirs)
{
    /// <summary>The steps that a finish without the source skips, for values that were drawn since they were last noted.</summary>
    private const int Margin = 1_000;

    private const int StatementSequencesMax = 100;

    private string?[][] _noted = [];

    /// <summary>Moves each sequence beyond its noted value, and beyond the values in the columns that it fills.</summary>
    public static async Task AdvanceAsync(Link target, DatabaseSchema schema)
    {
        Dictionary<string, string> noted = (await target.QueryAsync($"select name, value from {FollowState.Schema}.sequences"))
            .ToDictionary(static row => row[0]!, static row => row[1]!);
        foreach (Relation sequence in schema.All.Where(static relation => relation.Kind == 'S'))
        {
            Int128[] facts = Array.ConvertAll((await target.QueryAsync(
                $"select seqincrement, seqmin, seqmax, last_value from pg_sequence, {sequence.Sql} where seqrelid = {sequence.Id}"))[0],
                static value => Int128.Parse(value!));
            List<string?> used = [$"{facts[3]}", noted.GetValueOrDefault(sequence.Sql)];
            foreach (Relation table in schema.All)
            {
                foreach (Column column in table.Columns.Where(column => column.Type is "smallint" or "integer" or "bigint"
                    && (sequence.OwnedBy == $"{table.Name}.{column.Name}"
                        || column.Default == $"nextval({Link.Literal(sequence.Regclass)}::regclass)")))
                {
                    used.Add(await target.ScalarAsync($"select {(facts[0] > 0 ? "max" : "min")}({column.Sql}) from {table.Sql} "
                        + $"where {column.Sql} between {facts[1]} and {facts[2]}"));
                }
            }

            Int128[] values = [.. used.OfType<string>().Select(static value => Int128.Parse(value))];
            Int128 last = facts[0] > 0 ? values.Max() : values.Min();
            Int128 stepsLeft = Int128.Max(0, ((facts[0] > 0 ? facts[2] : facts[1]) - last) / facts[0]);
            await target.ExecuteAsync($"select setval({sequence.Id}::regclass, '{last + (facts[0] * Int128.Min(Margin, stepsLeft / 2))}')");
        }
    }

    public async Task NoteAsync()
    {
        string?[][] values = [.. (await ReadAsync()).Select(static found => new[] { found.Twin.Sql, found.Value })];
        if (values.Select(static row => row[1]).SequenceEqual(_noted.Select(static row => row[1])))
            return;
        await target.ExecuteAsync(Attempt.Begin);
        await FollowState.ReplaceAsync(target, "sequences", _noted = values);
        await target.ExecuteAsync("commit");
    }

    public async Task SetAsync()
    {
        foreach ((Relation Twin, string Value, bool IsCalled)[] some in (await ReadAsync()).Chunk(StatementSequencesMax))
        {
            await target.ExecuteAsync("select "
                + string.Join(", ", some.Select(static one => $"setval({one.Twin.Id}::regclass, '{one.Value}', {one.IsCalled})")));
        }
    }

    // A column's own sequence keeps its name when the table is renamed, so the two sides may name it differently.
    private async Task<List<(Relation Twin, string Value, bool IsCalled)>> ReadAsync()
    {
        ILookup<string?, Relation> owned = theirs.All.Where(static one => one.OwnedBy is not null).ToLookup(static one => one.OwnedBy);
        List<(Relation, string, bool)> values = [];
        foreach ((Relation Own, Relation? Twin)[] some in ours.All.Where(static relation => relation.Kind == 'S')
            .Select(own => (Own: own, Twin: owned[own.OwnedBy].ToArray() is [Relation twin] ? twin : theirs.Find(own)))
            .Where(static pair => pair.Twin is not null).Chunk(StatementSequencesMax))
        {
            List<string?[]> rows = await source.QueryAsync(
                string.Join(" union all ", some.Select(static (pair, at) => $"select {at}, last_value, is_called from {pair.Own.Sql}")));
            values.AddRange(rows.Select(row => (some[int.Parse(row[0]!)].Twin!, row[1]!, row[2] == "t")));
        }

        return values;
    }
}
