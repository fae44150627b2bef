using System.Text.Json.Serialization;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>What an envelope asks for. Copies of different releases exchange these numbers, and ignore those that they lack.</summary>
internal enum EnvelopeKind
{
    All = 0,
    Connections = 1,
    Groups = 2,
    Users = 3,

    /// <summary>The connection in the targets joins or leaves the group in the name.</summary>
    Join = 4,
    Leave = 5,

    /// <summary>A call of a client's method that has a result. In this kind and the following ones, the name is the call's id.</summary>
    Invoke = 6,
    Result = 7,

    /// <summary>The caller asks whether a copy still waits for the result, and that copy answers.</summary>
    Probe = 8,
    Waiting = 9,

    /// <summary>The caller no longer waits for the result.</summary>
    Cancel = 10,

    /// <summary>The copy in the targets does not have the connection that a probe had in its targets.</summary>
    Absent = 11,
}

/// <summary>One message between the copies.</summary>
internal sealed record Envelope(EnvelopeKind Kind, IReadOnlyList<string> Targets)
{
    public Guid Id { get; set; } = Guid.NewGuid();

    public string? Name { get; init; }

    public IReadOnlyList<string>? Excluded { get; init; }

    /// <summary>The hub's message in each protocol, by the protocol's name.</summary>
    public Dictionary<string, byte[]>? Messages { get; init; }
}

[JsonSerializable(typeof(Envelope))]
[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
internal sealed partial class EnvelopeJson : JsonSerializerContext;
