using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Gets, puts, deletes and compare-and-sets of single keys, which must be linearizable.</summary>
/// <remarks>The check's search grows with a key's calls and their unknown outcomes, so a key is soon replaced by a new one.</remarks>
internal sealed class RegisterWorkload : Workload
{
    private const int CallsPerKeyMax = 60, OpenWritesPerKeyMax = 6;

    private readonly RegisterHistory _history = new();
    private readonly Dictionary<string, Register> _current = [];
    private readonly List<Register> _all = [];

    // What to record for each write that has not ended, in case it never does.
    private readonly SortedDictionary<int, Action> _unfinished = [];
    private int _lastValue;

    public override IEnumerable<Func<Client, Task>> Roles => [GetAsync, WriteAsync, OverwriteAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (Register register in _all)
        {
            long start = _history.Now();
            _history.Get(register.Key, await db.GetStringAsync(register.Key), start);
        }

        foreach (Action record in _unfinished.Values)
            record();
        if (_history.FindViolation() is { } violation)
            Report.Fail($"The history is not linearizable for {violation}");
    }

    private Register Use(string owner)
    {
        if (_current.GetValueOrDefault(owner) is not { Calls: < CallsPerKeyMax, OpenWrites: < OpenWritesPerKeyMax } register)
            _all.Add(_current[owner] = register = new($"r/{_all.Count}"));
        register.Calls++;
        return register;
    }

    private Task GetAsync(Client client) => GetAsync(client, Use($"{client.Dice.Below(2)}"));

    private Task<Outcome> GetAsync(Client client, Register register) =>
        client.CallAsync($"gets {register.Key}", CallKind.Bounded | CallKind.Impatient, async token =>
        {
            long start = _history.Now();
            _history.Get(register.Key, register.LastSeen = await client.Db.GetStringAsync(register.Key, token), start);
            client.Note($"sees {register.LastSeen}");
        });

    private async Task WriteAsync(Client client)
    {
        Register register = Use($"{client.Dice.Below(2)}");
        (int number, long start, string key, string? expected) = (++_lastValue, _history.Now(), register.Key, register.LastSeen);
        (string? value, bool compares, bool hasWon) = (client.Dice.OneIn(8) ? null : $"{number}", client.Dice.OneIn(2), true);
        _unfinished[number] = () => Record(isKnown: false);
        register.OpenWrites++;
        CallKind kind = CallKind.Writes | CallKind.Bounded | (client.Dice.OneIn(4) ? CallKind.Impatient : CallKind.Reads);
        Outcome outcome = await client.CallAsync($"sets {key} to {value}{(compares ? $" if it is {expected}" : "")}", kind, async token =>
        {
            if (compares)
                hasWon = await client.Db.CompareAndSetAsync(key, expected, value, token);
            else
                await (value is null ? client.Db.DeleteAsync(key, token) : client.Db.PutAsync(key, value, token));
        });
        if (outcome == Outcome.Unknown)
            return;
        _unfinished.Remove(number);
        register.OpenWrites--;
        if (outcome == Outcome.Done)
            Record(isKnown: true);

        void Record(bool isKnown)
        {
            if (compares)
                _history.CompareAndSet(key, expected, value, start, isKnown ? hasWon : null);
            else
                _history.Put(key, value, start, isKnown);
        }
    }

    // The only writer of a key gives up slow puts and batches, none of which may overwrite a later one (R114, R115).
    private async Task OverwriteAsync(Client client)
    {
        Register register = Use(client.Name);
        Outcome outcome = await GetAsync(client, register);
        do
        {
            (int number, long start) = (++_lastValue, _history.Now());
            _unfinished[number] = () => _history.Put(register.Key, $"{number}", start, isKnown: false);
            WriteBatch batch = new();
            string[] keys = client.Dice.Some([register.Key, $"{client.Dice.Pick('q', 's')}/{register.Key}"], 2);
            Array.ForEach(keys, key => batch.Put(key, $"{number}"));
            bool isAlone = !client.Dice.OneIn(3);
            outcome = await client.CallAsync($"sets {(isAlone ? register.Key : string.Join(' ', keys))} to {number}",
                CallKind.Writes | CallKind.Bounded | CallKind.Impatient | (isAlone ? CallKind.Reads : CallKind.MayConflict),
                async token => await (isAlone ? client.Db.PutAsync(register.Key, $"{number}", token) : client.Db.WriteAsync(batch, token)));
            _unfinished.Remove(number);
            if (outcome == Outcome.Done)
                _history.Put(register.Key, $"{number}", start, isKnown: true);
            else if (outcome == Outcome.Unknown)
                _history.AbandonedPut(register.Key, $"{number}", start);
        }
        while (outcome == Outcome.Unknown && ++register.Calls < CallsPerKeyMax && !client.IsStopping && !client.Dice.OneIn(8));
    }

    private sealed class Register(string key)
    {
        public string Key => key;

        public int Calls { get; set; }

        public int OpenWrites { get; set; }

        public string? LastSeen { get; set; }
    }
}
