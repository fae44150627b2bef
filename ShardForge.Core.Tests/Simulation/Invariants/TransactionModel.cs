using ShardForge.Mvcc;

namespace ShardForge.Tests.Simulation;

/// <summary>One transaction of the <see cref="StoreModel"/>. It must have one outcome, on which all shards and nodes agree.</summary>
internal sealed class TransactionModel(OperationId id)
{
    private readonly Dictionary<KeyModel, Timestamp> _minimumCommits = [];
    private readonly List<KeyModel> _barred = [];
    private (KeyModel Primary, Timestamp Age, bool IsExplicit)? _identity;
    private KeyModel[] _secondaries = [];

    // The commit timestamp, or zero for an abort.
    private Timestamp? _outcome;

    public OperationId Id => id;

    /// <summary>Whether some leader has validated reads of the transaction.</summary>
    public bool IsValidated { get; set; }

    public void Bar(KeyModel key) => _barred.Add(key);

    public bool IsBarredFrom(KeyModel key) => _barred.Contains(key);

    /// <summary>Records that the running process acts on a commit timestamp, or on an abort if that is zero.</summary>
    public void Believe(Timestamp outcome)
    {
        if ((_outcome ??= outcome) != outcome)
            Invariants.Fail($"takes {id} for {Describe(outcome)}, although it was taken for {Describe(_outcome.Value)} (R15)");

        static string Describe(Timestamp commit) => commit.IsZero ? "aborted" : $"committed at {commit}";
    }

    public void Lock(KeyModel key, LockView taken, StoreModel store)
    {
        if (key.Holder == this && _minimumCommits[key] != taken.MinimumCommit)
            Invariants.Fail($"moves the lock of {id} on {key} from {_minimumCommits[key]} to {taken.MinimumCommit} (R14)");
        if (key.Holder != this)
            key.Holder?.Unlock(key);
        (key.Holder, _minimumCommits[key]) = (this, taken.MinimumCommit);
        (KeyModel Primary, Timestamp, bool) identity = (store[taken.Primary], taken.Start, taken.IsExplicit);
        if ((_identity ??= identity) != identity)
            Invariants.Fail($"applies a lock of {id} on {key} that says {identity}, but another of its locks says {_identity} (R14)");
        if (key == identity.Primary)
            _secondaries = [.. KeyList.Decode(taken.Others).Select(other => store[other])];
    }

    public void Unlock(KeyModel key)
    {
        key.Holder = null;
        if (!key.HasVersionOf(id))
            Believe(default);
    }

    /// <summary>Checks an entry that has turned a lock into a version.</summary>
    public void CheckResolution(Timestamp commit)
    {
        Believe(commit);
        (KeyModel primary, _, bool isExplicit) = _identity!.Value;
        if (!primary.HasVersionOf(id))
            Invariants.Fail($"resolves a lock of {id} before the decision at its primary {primary} (R15)");
        if (isExplicit && !IsValidated)
            Invariants.Fail($"commits {id}, whose reads were never validated (R16)");
        foreach (KeyModel key in _secondaries)
        {
            if (_minimumCommits.TryGetValue(key, out Timestamp minimum) ? minimum > commit : !key.HasVersionOf(id))
                Invariants.Fail($"commits {id} at {commit}, although it has no lock on {key} that allows that (R14, R15)");
        }

        _secondaries = [];
    }
}
