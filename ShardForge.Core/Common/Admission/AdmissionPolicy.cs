namespace ShardForge.Common;

/// <summary>
/// Decides how many places the <see cref="AdmissionGate"/> has, who gets the next one, and who is refused. It has no clock and does no
/// I/O. Not thread-safe.
/// </summary>
/// <remarks>
/// <code>
///            places                                      order          a new request is refused after
/// normal     512, and more while threads are free        oldest first   ten seconds
/// shedding   as many as end in a tenth of the patience   newest first   half of the patience
/// </code>
/// A full CPU or a long queue is no reason to refuse anything: the host's own work may fill the CPU, and 900 clients that wait for their
/// answers all get them. A node is overloaded when its answers come too late, and only the clients know when that is. So the node sheds
/// load while many of them give up, and their <em>patience</em> is the time after which they have done so.
/// <para>If clients give up after a second and the queue is a second long, first come, first served starts each request just before its
/// client leaves, and nobody gets an answer. Newest first answers as many as the node can, and those at once.</para>
/// </remarks>
internal sealed class AdmissionPolicy
{
    /// <summary>The places that a SQL statement takes. A key-value call takes one.</summary>
    public const int StatementWeight = 8;

    public const int UsualLimit = 512, LimitMax = 4_096, LimitMin = 4 * StatementWeight;

    /// <summary>The weight of the admitted requests from which a client that gives up may have done so because of the others.</summary>
    public const int CrowdedFrom = UsualLimit / 2;

    /// <summary>Shedding begins when this many clients give up within a window, unless twenty times as many get answers.</summary>
    public const int GiveUpsMin = 16;

    private const int AnswersPerGiveUpMax = 20, SamplesMin = 4;
    private const double PatienceGrowth = 1.25;

    private static readonly TimeSpan s_waitMax = TimeSpan.FromSeconds(10), s_patienceMin = TimeSpan.FromMilliseconds(400);
    private static readonly TimeSpan s_giveUpWindow = TimeSpan.FromSeconds(2), s_sampleWindow = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan s_promptLag = TimeSpan.FromMilliseconds(10), s_lateLag = TimeSpan.FromMilliseconds(50);

    // Early refusals keep the clients from giving up, and so hide the overload. They therefore end before the shedding does.
    private static readonly TimeSpan s_refusesFor = TimeSpan.FromSeconds(10), s_probesFor = TimeSpan.FromSeconds(3);

    private TimeSpan _giveUpsSince, _giveUpSum, _evidenceAt, _patience, _patienceMax, _target;
    private TimeSpan _shedsSince, _samplesSince, _sampleSum, _lag, _recentSince;
    private int _giveUps, _answers, _samples;
    private int _recentAnswers, _earlierAnswers;        // in two successive windows, whether or not anybody has given up
    private bool _wasFull;

    /// <summary>The number of places.</summary>
    public int Limit { get; private set; } = UsualLimit;

    public bool IsShedding { get; private set; }

    /// <summary>The time between two calls of <see cref="AdmissionLane.Age"/>.</summary>
    public TimeSpan AgingInterval => TimeSpan.FromMilliseconds(IsShedding ? 1_000 : 250);

    /// <summary>The wait after which a new request is refused.</summary>
    public TimeSpan WaitMax(TimeSpan now) => IsShedding && now - _evidenceAt < s_refusesFor ? _patience / 2 : s_waitMax;

    public bool IsNewestFirst(TimeSpan longestWait) => IsShedding && longestWait > _patience / 5;

    /// <summary>Notes that a client has given up a request that had company, this long after its transaction began.</summary>
    public void NoteGiveUp(TimeSpan now, TimeSpan after)
    {
        // A busy node notices late that a client has left. The patience therefore rises only slowly, or the refusals would come too late.
        if (now - _giveUpsSince > s_giveUpWindow)
            (_giveUpsSince, _giveUpSum, _giveUps, _answers, _patienceMax) = (now, default, 0, 0, _patience * PatienceGrowth);
        _giveUpSum += after < s_waitMax ? after : s_waitMax;

        // The sessions of a client process that is killed end in one instant, with no answer between them. So the earlier ones count too.
        AgeAnswers(now);
        int answers = IsShedding ? _answers : Math.Max(_answers, Math.Max(_recentAnswers, _earlierAnswers));
        if (++_giveUps < GiveUpsMin || answers > _giveUps * AnswersPerGiveUpMax)
            return;
        (_evidenceAt, _patience) = (now, Max(_giveUpSum / _giveUps, s_patienceMin));
        if (IsShedding)
        {
            _patience = Min(_patience, _patienceMax);
            return;
        }

        _patienceMax = _patience * PatienceGrowth;
        (IsShedding, Limit, _target, _shedsSince) = (true, 2 * LimitMin, _patience / 10, now);
        BeginSamples(now);
    }

    /// <summary>Notes that a request has ended which its client still wanted.</summary>
    public void NoteAnswer(TimeSpan now, TimeSpan admittedAt, bool isNew)
    {
        if (isNew && now - _giveUpsSince <= s_giveUpWindow)
            _answers++;
        AgeAnswers(now);
        _recentAnswers += isNew ? 1 : 0;

        // The times of all requests are divided by the number of new ones, which gives the time of a transaction.
        if (IsShedding && admittedAt >= _shedsSince)
            (_sampleSum, _samples) = (_sampleSum + (now - admittedAt), _samples + (isNew ? 1 : 0));
    }

    /// <summary>Notes how long work that was ready has waited for a thread.</summary>
    public void NoteLag(TimeSpan lag) => _lag = Max(_lag, lag);

    /// <summary>Adjusts the limit. Called every few milliseconds while requests wait, and now and then while none does.</summary>
    public void Review(TimeSpan now, bool hasWaiters)
    {
        if (IsShedding && now - _evidenceAt > s_refusesFor + s_probesFor + _patience)
            (IsShedding, Limit) = (false, Math.Max(Limit, UsualLimit));
        if (IsShedding)
        {
            _wasFull |= hasWaiters;
            ReviewSamples(now);
            return;
        }

        // Free threads show that the admitted requests wait for a disk or another node, so more of them can do that together.
        int wanted = !hasWaiters || _lag > s_lateLag ? Limit - (Limit / 8) : _lag < s_promptLag ? 2 * Limit : Limit;
        (Limit, _lag) = (Math.Clamp(wanted, UsualLimit, LimitMax), default);
    }

    // The time of a transaction includes the queues of the other nodes, which this one cannot see.
    private void ReviewSamples(TimeSpan now)
    {
        TimeSpan passed = now - _samplesSince;
        if (passed < s_sampleWindow || (_samples < SamplesMin && passed < _patience))
            return;
        TimeSpan mean = _samples == 0 ? passed : Max(_sampleSum / _samples, TimeSpan.FromMilliseconds(1));

        // What remains with hardly any company is no queue, but a slow link or machine. Fewer places would only waste capacity.
        if (Limit == LimitMin && _samples > 0 && mean > _target)
            _target = Min(2 * mean, _patience / 2);
        else if (mean < _target / 4)
            _target = Max(_target / 2, _patience / 10);
        double factor = Math.Clamp(Math.Min(_target / mean, _target / Max(_lag, TimeSpan.FromMilliseconds(1))), 0.5, 1.5);
        if (_wasFull)
            Limit = (int)Math.Clamp(Limit * factor, LimitMin, LimitMax);
        BeginSamples(now);
    }

    private void AgeAnswers(TimeSpan now)
    {
        if (now - _recentSince > s_giveUpWindow)
            (_earlierAnswers, _recentAnswers, _recentSince) = (now - _recentSince > 2 * s_giveUpWindow ? 0 : _recentAnswers, 0, now);
    }

    private void BeginSamples(TimeSpan now) => (_samplesSince, _sampleSum, _samples, _lag, _wasFull) = (now, default, 0, default, false);

    private static TimeSpan Max(TimeSpan a, TimeSpan b) => a > b ? a : b;

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;
}
