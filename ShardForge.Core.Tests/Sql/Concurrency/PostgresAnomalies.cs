namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Follows one schedule on PostgreSQL, and marks the answers that are subject to an anomaly which ShardForge lacks.</summary>
internal sealed class PostgresAnomalies(ScheduleServer postgres)
{
    private readonly Dictionary<int, Step> _declarations = [];

    /// <summary>For each session with a transaction-wide snapshot, the tables that others have rewritten since.</summary>
    private readonly Dictionary<int, HashSet<string>> _emptied = [];

    private readonly HashSet<string> _rewritten = [];
    private bool _changesTypes;

    public async Task<Round> MarkAsync(Round round)
    {
        Step step = round.Step;
        if (step.Kind is StepKind.Begin or StepKind.End)
            _emptied.Remove(step.Session);
        else if (step.Level != Step.ReadCommitted && step.Kind is not (StepKind.LockTable or StepKind.Savepoint))
            _emptied.TryAdd(step.Session, []);
        if (Has(step, "declare "))
            _declarations[step.Session] = step;
        _changesTypes |= Has(step, "alter n type bigint");
        if (_changesTypes)
            await NoteRewritesAsync();

        List<Answer> answers = [];
        foreach (Answer answer in round.Answers)
        {
            answers.Add(answer with
            {
                Anomaly = UsesEmptiedTable(answer.Step) ? Verdict.RewrittenTable
                    : await WaitsInSpiteOfItsClauseAsync(answer) ? Verdict.KeyShareWait : null,
            });
        }

        return round with { Answers = answers };
    }

    private static bool Has(Step step, string text) => step.Sql.Contains(text, StringComparison.Ordinal);

    /// <summary>Looks for committed type changes. Only an original table has a check on <c>n</c>, which a migration drops.</summary>
    private async Task NoteRewritesAsync()
    {
        foreach (string[] row in await postgres.ObserveAsync("""
            select relname from pg_class c join pg_attribute on attrelid = c.oid join pg_constraint on conrelid = c.oid
            where relnamespace = current_schema::regnamespace and attname = 'n' and atttypid = 'bigint'::regtype
                and conname = relname || '_n_check'
            """))
        {
            foreach (HashSet<string> tables in _rewritten.Add(row[0]) ? _emptied.Values.AsEnumerable() : [])
                tables.Add(row[0]);
        }
    }

    /// <summary>Whether the statement names such a table. A call of <c>add_stock</c> does so too.</summary>
    private bool UsesEmptiedTable(Step step) => step.Kind is StepKind.Ordered or StepKind.Unordered
        && _emptied.GetValueOrDefault(step.Session)?.Any(table => Has(QueryOf(step), table)) == true;

    /// <summary>KEY SHARE also locks the later versions of a row, and waits for them whatever its clause says.</summary>
    private async Task<bool> WaitsInSpiteOfItsClauseAsync(Answer answer) => answer.IsWaiting && QueryOf(answer.Step) is var query
        && !Has(query, "insert ") && (Has(query, "for key share nowait") || Has(query, "for key share skip locked"))
        && (await postgres.ObserveAsync(
            $"select pid from pg_locks where pid = {postgres.Pids[answer.Step.Session]} and locktype = 'transactionid' and not granted"))
            .Count > 0;

    /// <summary>Returns the declaration of the cursor for a <c>FETCH</c>, and any other step itself.</summary>
    private Step QueryOf(Step step) => !Has(step, "fetch ") ? step : _declarations.GetValueOrDefault(step.Session) ?? step;
}
