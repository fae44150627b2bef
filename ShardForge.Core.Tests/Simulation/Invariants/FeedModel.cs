using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;

namespace ShardForge.Tests.Simulation;

/// <summary>What shards have promised to feeds, slots and the archive: a page has every change of its interval.</summary>
internal sealed class FeedModel
{
    // The versions of all keys, in the order of their commits.
    private readonly List<(KeyModel Key, KeyModel.Version Version)> _versions = [];

    // A lock becomes a version after its commit timestamp, so that version is checked against the pages that have been sent.
    private readonly List<(Page Page, Timestamp HighestSoFar)> _pages = [];

    public void Add(KeyModel key, KeyModel.Version version)
    {
        _versions.Insert(_versions.FindLastIndex(each => each.Version.Commit <= version.Commit) + 1, (key, version));
        for (int i = _pages.Count - 1; i >= 0 && _pages[i].HighestSoFar >= version.Commit; i--)
            _pages[i].Page.Check(key, version);
    }

    /// <summary>Returns the versions of all keys above a timestamp, newest first.</summary>
    public IEnumerable<(KeyModel Key, KeyModel.Version Version)> Above(Timestamp after)
    {
        for (int i = _versions.Count - 1; i >= 0 && _versions[i].Version.Commit > after; i--)
            yield return _versions[i];
    }

    public void CheckPage(ChangesRequest request, PartitionRule rule, ShardResponse response, StoreModel store)
    {
        if (response.Timestamp <= request.After)
            return;
        List<ChangeEvent> changes = ChangePage.Read(response.Value);

        // Such a page only names its last commit, whose changes the consumer reads in another way (R92).
        bool omits = changes.Count > 0 && changes[^1].Key.AsSpan().SequenceEqual(ChangePage.OmittedKey);
        Dictionary<(KeyModel, Timestamp), ulong?> sent = changes.ToDictionary(
            each => (store[each.Key], each.Timestamp), static each => each.Value is null ? (ulong?)null : KeyModel.HashOf(each.Value));
        Page page = new(new(StoreModel.Copy(request.Range), request.Slots, rule), request.After,
            omits ? changes[^1].Timestamp.Previous : response.Timestamp, sent);
        foreach ((KeyModel key, KeyModel.Version version) in Above(request.After))
            page.Check(key, version);
        _pages.Add((page, Timestamp.Later(_pages.LastOrDefault().HighestSoFar, page.UpTo)));
    }

    private sealed record Page(ChangeFilter Filter, Timestamp After, Timestamp UpTo, Dictionary<(KeyModel, Timestamp), ulong?> Changes)
    {
        public void Check(KeyModel key, KeyModel.Version version)
        {
            if (version.Commit <= After || version.Commit > UpTo || version.Commit <= key.ErasedUpTo || !Filter.Matches(key.Bytes))
                return;
            if (!Changes.TryGetValue((key, version.Commit), out ulong? value) || value != version.Value)
                Invariants.Fail($"has the version {version.Commit} of {key}, which a page from {After} to {UpTo} lacks or changes");
        }
    }
}
