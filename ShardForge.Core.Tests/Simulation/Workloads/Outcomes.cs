namespace ShardForge.Tests.Simulation;

/// <summary>Numbered writes with what their clients were told. An acknowledged one must be stored once, and a refused one never.</summary>
/// <param name="what">What a write is called in a message.</param>
internal sealed class Outcomes(string what)
{
    private readonly List<Outcome> _outcomes = [];

    /// <summary>The numbers of the writes that were acknowledged so far.</summary>
    public List<int> Acknowledged { get; } = [];

    public Outcome this[int number]
    {
        get => _outcomes[number];
        set
        {
            _outcomes[number] = value;
            if (value == Outcome.Done)
                Acknowledged.Add(number);
        }
    }

    /// <summary>Returns the number of a new write, whose outcome is unknown until it is set.</summary>
    public int Add()
    {
        _outcomes.Add(Outcome.Unknown);
        return _outcomes.Count - 1;
    }

    public void Check(IEnumerable<string?> stored)
    {
        ILookup<string?, string?> found = stored.ToLookup(static number => number);
        for (int number = 0; number < _outcomes.Count; number++)
        {
            int count = found[$"{number}"].Count();
            if (count > (_outcomes[number] == Outcome.NotDone ? 0 : 1) || (count == 0 && _outcomes[number] == Outcome.Done))
                Report.Fail($"The {what} {number} is stored {count} times, and its client was told: {_outcomes[number]}.");
        }
    }
}
