using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>The source's value of a sequence, with the target's sequence that takes it.</summary>
internal readonly record struct SequenceValue(Relation Twin, string Value, bool IsCalled);

/// <summary>Carries the values of sequences, which the stream does not have.</summary>
/// <remarks>
/// They are set only for a migration and at the finish, because <c>setval</c> is not transactional. Meanwhile their values are noted in
/// the state with every commit of rows, for a finish without the source.
/// </remarks>
internal sealed class Sequences(DatabaseSchema ours, DatabaseSchema theirs)
{
    /// <summary>The steps that a finish without the source skips, for values whose rows have not arrived.</summary>
    private const int Margin = 1_000;

    private const int StatementSequencesMax = 100;

    private readonly Dictionary<Relation, string> _noted = [];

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

    /// <summary>Stores the values that have changed in the open transaction. If that fails, the attempt must end.</summary>
    public async Task NoteAsync(Link target, SequenceValue[] values)
    {
        SequenceValue[] changed = Array.FindAll(values, each => _noted.GetValueOrDefault(each.Twin) != each.Value);
        if (changed.Length == 0)
            return;
        await target.ExecuteAsync(
            $"insert into {FollowState.Schema}.sequences select * from unnest($1, $2) "
            + "on conflict (name) do update set value = excluded.value",
            Array.ConvertAll(changed, static each => each.Twin.Sql), Array.ConvertAll(changed, static each => each.Value));
        foreach (SequenceValue each in changed)
            _noted[each.Twin] = each.Value;
    }

    public async Task SetAsync(Link source, Link target)
    {
        foreach (SequenceValue[] some in (await ReadAsync(source)).Chunk(StatementSequencesMax))
        {
            await target.ExecuteAsync("select "
                + string.Join(", ", some.Select(static one => $"setval({one.Twin.Id}::regclass, '{one.Value}', {one.IsCalled})")));
        }
    }

    // A column's own sequence keeps its name when the table is renamed, so the two sides may name it differently.
    public async Task<SequenceValue[]> ReadAsync(Link source)
    {
        ILookup<string?, Relation> owned = theirs.All.Where(static one => one.OwnedBy is not null).ToLookup(static one => one.OwnedBy);
        List<SequenceValue> values = [];
        foreach ((Relation Own, Relation? Twin)[] some in ours.All.Where(static relation => relation.Kind == 'S')
            .Select(own => (Own: own, Twin: owned[own.OwnedBy].ToArray() is [Relation twin] ? twin : theirs.Find(own)))
            .Where(static pair => pair.Twin is not null).Chunk(StatementSequencesMax))
        {
            List<string?[]> rows = await source.QueryAsync(
                string.Join(" union all ", some.Select(static (pair, at) => $"select {at}, last_value, is_called from {pair.Own.Sql}")));
            values.AddRange(rows.Select(row => new SequenceValue(some[int.Parse(row[0]!)].Twin!, row[1]!, row[2] == "t")));
        }

        return [.. values];
    }
}
