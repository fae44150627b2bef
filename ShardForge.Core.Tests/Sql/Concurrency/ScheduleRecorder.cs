namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Runs a schedule on PostgreSQL, and records the steps in the order in which they could run, with their answers.</summary>
/// <remarks>
/// A step is put off while its session waits, and left out if it makes no sense there, so every part of a schedule is a schedule too.
/// ShardForge's plain <c>SELECT</c> takes no table lock and reads its snapshot. That difference is avoided here: where it could matter,
/// a <c>SELECT</c> in a transaction takes <c>ACCESS SHARE</c> explicitly, and any other is left out.
/// </remarks>
internal sealed class ScheduleRecorder
{
    private readonly ScheduleServer _postgres;
    private readonly bool _hasTableLocks;
    private readonly Dictionary<int, Transaction> _transactions = [];
    private readonly List<Round> _rounds = [];

    /// <summary>When the current wait of each process began. A new value shows that the process has run and waits again.</summary>
    private Dictionary<string, string> _waitStarts = [];

    private ScheduleRecorder(ScheduleServer postgres, IReadOnlyList<Step> schedule)
    {
        _postgres = postgres;
        _hasTableLocks = schedule.Any(static step => step.Kind is StepKind.SchemaChange or StepKind.LockTable);
    }

    /// <summary>The last round reads the final tables.</summary>
    public IReadOnlyList<Round> Rounds => _rounds;

    /// <summary>An internal error of PostgreSQL, as concurrent DDL can cause. Such a run is no reference.</summary>
    public Answer? InternalError =>
        _rounds.SelectMany(static round => round.Answers).FirstOrDefault(static answer => answer.Text == Answer.InternalError);

    public int SelectsLeftOut { get; private set; }

    public static async Task<ScheduleRecorder> RecordAsync(ScheduleServer postgres, IReadOnlyList<Step> schedule)
    {
        ScheduleRecorder recorder = new(postgres, schedule);
        List<Step> left = [.. schedule];
        foreach (IGrouping<int, Step> session in schedule.GroupBy(static step => step.Session))
        {
            left.Add(new Step(session.Key, "commit", StepKind.End));
            if (session.Any(static step => step.Sql.Contains("advisory_lock", StringComparison.Ordinal)))
                left.Add(new Step(session.Key, "select pg_advisory_unlock_all()"));
        }

        await postgres.ResetAsync();
        while (left.FindIndex(step => !postgres.IsWaiting(step.Session)) is >= 0 and int next)
        {
            Step? step = await recorder.AdaptAsync(left[next]);
            left.RemoveAt(next);
            if (step is not null)
                await recorder.RunAsync(step);
        }

        await recorder.RunAsync(new Step(0, ScheduleGenerator.FinalRead));
        return recorder;
    }

    /// <returns>The step as it is to run on both servers, or null if it is left out.</returns>
    private async Task<Step?> AdaptAsync(Step step)
    {
        if (!_transactions.TryGetValue(step.Session, out Transaction? transaction))
        {
            return step.Kind switch
            {
                StepKind.End or StepKind.Savepoint or StepKind.RollbackToSavepoint or StepKind.LockTable => null,
                StepKind.PlainSelect when _hasTableLocks && await IsAnyTableExclusiveAsync() => LeaveOutSelect(),
                _ => step,
            };
        }

        step = step with { Level = transaction.Level };
        return step.Kind switch
        {
            StepKind.End or StepKind.RollbackToSavepoint => step,
            StepKind.Begin => null,
            _ when transaction.HasFailed => null,
            StepKind.PlainSelect when transaction.Level != Step.ReadCommitted && transaction.OverlapsSchemaChange => LeaveOutSelect(),
            StepKind.PlainSelect when _hasTableLocks => step with { Sql = $"lock table {step.Table} in access share mode; {step.Sql}" },
            _ => step,
        };
    }

    private Step? LeaveOutSelect()
    {
        SelectsLeftOut++;
        return null;
    }

    private async Task<bool> IsAnyTableExclusiveAsync() => (await _postgres.ObserveAsync(
        $"select pid from pg_locks where locktype = 'relation' and mode = 'AccessExclusiveLock' and {IsOwnPid}")).Count > 0;

    private string IsOwnPid => $"pid in ({string.Join(", ", _postgres.Pids)})";

    private async Task RunAsync(Step step)
    {
        Round round = await _postgres.StepAsync(step);
        Dictionary<string, string> before = _waitStarts;
        _waitStarts = !_postgres.HasWaiters ? [] : (await _postgres.ObserveAsync(
            $"select pid, waitstart from pg_locks where not granted and {IsOwnPid}")).ToDictionary(row => row[0], row => row[1]);

        // A step releases locks only when it ends, so it runs beside those that it wakes only if a deadlock's victim woke them.
        bool hasOtherVictim = round.Answers.Any(answer => answer.Text == Answer.Deadlock && answer.Step.Session != step.Session);
        int ran = round.Answers.Count(answer => answer.Step.Session == step.Session
            ? hasOtherVictim : answer.Text != Answer.Deadlock && (!answer.IsWaiting || HasNewWait(_postgres.Pids[answer.Step.Session])));
        _rounds.Add(round with { HasRace = ran > 1 });
        Track(round);

        bool HasNewWait(string pid) => before.GetValueOrDefault(pid) != _waitStarts.GetValueOrDefault(pid);
    }

    private void Track(Round round)
    {
        if (round.Step.Kind == StepKind.Begin)
            _transactions.Add(round.Step.Session, new Transaction(round.Step.Level));
        foreach (Answer answer in round.Answers)
        {
            Transaction? own = _transactions.GetValueOrDefault(answer.Step.Session);
            own?.HasFailed = answer.IsError;
            own?.ChangesSchema |= answer.Step.Kind == StepKind.SchemaChange;
            if (answer is { Step.Kind: StepKind.End, IsWaiting: false })
                _transactions.Remove(answer.Step.Session);
        }

        int[] changing = [.. _transactions.Where(static each => each.Value.ChangesSchema).Select(static each => each.Key),
            .. round.Answers.Where(static each => each.Step.Kind == StepKind.SchemaChange).Select(static each => each.Step.Session)];
        foreach ((int session, Transaction transaction) in _transactions)
            transaction.OverlapsSchemaChange |= changing.Any(other => other != session);
    }

    private sealed class Transaction(string level)
    {
        public string Level => level;

        public bool HasFailed { get; set; }

        public bool ChangesSchema { get; set; }

        public bool OverlapsSchemaChange { get; set; }
    }
}
