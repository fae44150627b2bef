namespace ShardForge.Follow.Schemas;

/// <summary>What a check has found so far.</summary>
internal sealed class Findings(bool acceptsDifferences)
{
    private const string Consent = "To go on regardless, pass --accept-differences.";

    private readonly List<string> _problems = [], _differences = [], _notes = [];

    public bool HasProblems => _problems.Count > 0 || (_differences.Count > 0 && !acceptsDifferences);

    /// <summary>Whether there are only differences, so that the checks which need readable, matching tables can run.</summary>
    public bool MayBeAccepted => _problems.Count == 0;

    /// <summary>Adds something that makes following impossible or unsafe.</summary>
    public void Problem(string text) => _problems.Add(text);

    /// <summary>Adds something without which the rows can still be carried, if the user accepts that.</summary>
    public void Difference(string text) => _differences.Add(text);

    public void Note(string text) => _notes.Add(text);

    public FollowCheck ToCheck()
    {
        // What is a problem too cannot be accepted.
        IEnumerable<string> differences = _differences.Except(_problems);
        return acceptsDifferences
            ? new([.. _problems.Distinct()], [.. differences.Union(_notes)])
            : new([.. _problems.Union(differences.Select(static text => $"{text.TrimEnd('.')}. {Consent}"))], [.. _notes.Distinct()]);
    }
}
