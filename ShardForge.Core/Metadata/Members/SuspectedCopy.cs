using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>A storage node whose last link was refused as that of an old copy of its directory.</summary>
/// <param name="Hello">The hello that was refused. It can be of any age.</param>
/// <param name="Why">The reason of the refusal.</param>
/// <param name="IsConfirmed">Whether the same run has since answered a call of this node, and was still an old copy.</param>
internal sealed record SuspectedCopy(HandshakeHello Hello, string Why, bool IsConfirmed);
