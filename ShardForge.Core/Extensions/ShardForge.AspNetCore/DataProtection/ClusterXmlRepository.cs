using System.Xml.Linq;
using Microsoft.AspNetCore.DataProtection.Repositories;

namespace ShardForge.AspNetCore.DataProtection;

/// <summary>Gives Data Protection its keys and revocations from the cluster. Thread-safe.</summary>
/// <remarks>
/// A copy that reads no usable key creates one that is active at once, stores it, and reads all keys again. If three copies did so
/// together, the first would not know the keys of the others until its next refresh, a day later. So only the first such key is stored, and
/// the other copies find that one when they read again. The same holds after all keys have expired or been revoked. Other keys are created
/// two days before they are used, so duplicates of those do no harm.
/// </remarks>
/// <param name="store">The stored key ring.</param>
/// <param name="earlier">The repository that the application had before, whose elements are copied, or null.</param>
/// <param name="generatesKeys">Whether Data Protection creates keys by itself.</param>
internal sealed class ClusterXmlRepository(KeyRingStore store, IXmlRepository? earlier, bool generatesKeys) : IXmlRepository
{
    // Data Protection uses a key this long before its activation, because clocks differ.
    private static readonly TimeSpan s_clockSkew = TimeSpan.FromMinutes(5);

    // The reading and the storing happen in one synchronous call, while other threads may read too.
    [ThreadStatic]
    private static ClusterXmlRepository? s_foundNoKey;

    public IReadOnlyCollection<XElement> GetAllElements()
    {
        IReadOnlyCollection<XElement> copied = earlier?.GetAllElements() ?? [];
        XElement ring = Change(stored => copied.Aggregate(false, (isChanged, each) => TryAdd(stored, each) || isChanged));
        s_foundNoKey = generatesKeys && !HasUsableKey(ring) ? this : null;
        return [.. ring.Elements()];
    }

    public void StoreElement(XElement element, string friendlyName)
    {
        bool isFirstKey = s_foundNoKey == this && IsActiveKey(element);
        s_foundNoKey = null;
        Change(ring => !(isFirstKey && HasUsableKey(ring)) && TryAdd(ring, element));
    }

    private static bool TryAdd(XElement ring, XElement element)
    {
        // Data Protection refuses a ring that has a key's id twice.
        bool isKnown = ring.Elements(element.Name).Any(each => element.Attribute("id") is { } id
            ? (string?)each.Attribute("id") == id.Value : XNode.DeepEquals(each, XElement.Parse(element.ToString())));
        if (!isKnown)
            ring.Add(XElement.Parse(element.ToString()));
        return !isKnown;
    }

    private static bool IsActiveKey(XElement element) =>
        element.Name == "key" && DateOf(element, "activationDate") <= DateTimeOffset.UtcNow + s_clockSkew;

    // Only the key that was activated last can be the default one.
    private static bool HasUsableKey(XElement ring) =>
        ring.Elements().Where(IsActiveKey).MaxBy(static key => DateOf(key, "activationDate")) is { } last
        && DateOf(last, "expirationDate") > DateTimeOffset.UtcNow
        && !ring.Elements("revocation").Any(revocation => Revokes(revocation, last));

    private static bool Revokes(XElement revocation, XElement key) => (string?)revocation.Element("key")?.Attribute("id") switch
    {
        "*" => DateOf(key, "creationDate") < DateOf(revocation, "revocationDate"),
        var id => string.Equals(id, (string?)key.Attribute("id"), StringComparison.OrdinalIgnoreCase),
    };

    private static DateTimeOffset? DateOf(XElement element, string name) => (DateTimeOffset?)element.Element(name);

    // The interface is synchronous. The work inherits neither the transaction nor the leadership of the caller that happens to need a key.
    private XElement Change(Func<XElement, bool> change)
    {
        Task<XElement> running;
        using (ExecutionContext.IsFlowSuppressed() ? (AsyncFlowControl?)null : ExecutionContext.SuppressFlow())
            running = Task.Run(() => store.ChangeAsync(change, CancellationToken.None), CancellationToken.None);
        return running.GetAwaiter().GetResult();
    }
}
