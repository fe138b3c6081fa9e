# SPDX-License-Identifier: GPL-2.0-only
"""The formats of the protocol. "make format" generates this file from openmosix/pure/wire/."""

import wire_codec as c

VERSION = 37

Ping = c.message("Ping", 0x01)
Leave = c.message("Leave", 0x02)
GossipFlag = c.bits("GossipFlag", ASK=1)
Standing = c.numbers("Standing", ALIVE=0, SUSPECT=1, GONE=2, LEFT=3)
IsaRecord = c.record(
    "IsaRecord", has=c.Octets(12), hidden=c.Octets(12), avx512_offset=c.U16, pkru_offset=c.U16, filters=c.U32,
)
QuotaRecord = c.record("QuotaRecord", cpus=c.U32, limit=c.U32, free=c.U32)
HomeRecord = c.record("HomeRecord", node=c.U16, running=c.U16)
VectorRecord = c.record(
    "VectorRecord", node=c.U16, status=c.U16, standing=c.U16, cpus=c.U16, address=c.Octets(16), life=c.U32,
    version=c.U32, age=c.U32, running=c.U32, speed=c.U32, guests=c.U16, pressure=c.U16, free=c.U64, total=c.U64,
    load_limit=c.U32, cpu_limit=c.U32, load_mode=c.U8, cpu_mode=c.U8, most_guests=c.U16, running_guests=c.U32,
    kernel=c.U32, isa=IsaRecord, quota=QuotaRecord, first_home=HomeRecord, second_home=HomeRecord,
    third_home=HomeRecord, slow_cpus=c.U32, identity=c.U32, other_address=c.Octets(16),
)
Gossip = c.message("Gossip", 0x03, flags=c.U32, before_vectors=c.Integer(4), vectors=c.Array(VectorRecord))
Pong = c.message("Pong", 0x04)
Free = c.message("Free", 0x05)
HostName = c.message("HostName", 0x06, name=c.Octets())
Sleep = c.message("Sleep", 0x07, epoch=c.U32)
SleepNoted = c.message("SleepNoted", 0x08, epoch=c.U32)
PrepareFlag = c.bits("PrepareFlag", ORDERED=1, START=2)
Prepare = c.message(
    "Prepare", 0x10, kernel=c.Octets(32), isa=IsaRecord, required=c.Octets(12), home=c.U16, flags=c.U16, pid=c.U32,
    epoch=c.U32, resident=c.U64, believed=c.U32, share=c.U32, nice=c.I32, comm=c.Octets(16), namespace=c.U64, id=c.U32,
    token=c.Octets(16),
)
Clock = c.message("Clock", 0x15, monotonic=c.I64, boottime=c.I64, realtime=c.I64)
Ready = c.message("Ready", 0x11, token=c.Octets(16), isa=IsaRecord, clock=Clock, delay_ns=c.I64, commit_limit=c.U64)
Reason = c.numbers(
    "Reason", FAILED=1, KERNEL=2, PROCESSOR=3, MEMORY=4, BLOCKED=5, PROTOCOL=6, LINK=7, TIMEOUT=8, STAY=9, ENDED=10,
    IMAGE=11, ASKED=12, LIMIT=13, BUSY=14, CROWDED=15, EXPEL=16, HOME_PROCESSOR=17, LAYOUT=18, OOM=19, TOO_LARGE=20,
)
Refused = c.message("Refused", 0x12, reason=c.U16, text=c.Octets())
Join = c.message("Join", 0x13, token=c.Octets(16), id=c.U32)
ClockRequest = c.message("ClockRequest", 0x14)
EarlyJoin = c.message("EarlyJoin", 0x16, token=c.Octets(16))
Allocate = c.message("Allocate", 0x17, bytes=c.U64, cpus=c.U32)
Lend = c.message("Lend", 0x18, ticket=c.Octets(16), target=c.U16)
Collect = c.message("Collect", 0x19, ticket=c.Octets(16), source=c.U16, lanes=c.U16)
Redeem = c.message("Redeem", 0x1a, ticket=c.Octets(16))
CollectState = c.numbers("CollectState", RUNNING=0, COMPLETE=1, UNREACHABLE=2)
Collected = c.message("Collected", 0x1b, pages=c.U64, state=c.U16)
LaneEnd = c.message("LaneEnd", 0x1c, frames=c.U64)
ImageStart = c.message("ImageStart", 0x20)
Mm = c.message("Mm", 0x21, start_brk=c.U64, brk=c.U64, vdso=c.U64, mmap_base=c.U64, huge=c.U32, family=c.Octets(16))
VmaFlag = c.bits("VmaFlag", READ=1, WRITE=2, EXEC=4, GROWS_DOWN=256, HUGE=512, NO_HUGE=1024)
FileRef = c.record("FileRef", file=c.U64, version=c.U64, page=c.U64)
VmaRecord = c.record(
    "VmaRecord", start=c.U64, end=c.U64, flags=c.U64, kind=c.U64, file_ref=FileRef, object=c.U64, offset=c.U64,
    size=c.U64,
)
Vmas = c.message("Vmas", 0x23, areas=c.Array(VmaRecord))
PagesHead = c.record("PagesHead", addr=c.U64, count=c.U32, padding=c.Integer(4))
Pages = c.message("Pages", 0x24, head=PagesHead, data=c.Octets())
Cpu = c.message("Cpu", 0x25, registers=c.Octets(216), xstate=c.Octets())
ActionRecord = c.record("ActionRecord", handler=c.U64, flags=c.U64, restorer=c.U64, mask=c.U64)
Signals = c.message("Signals", 0x26, blocked=c.U64, actions=c.Array(ActionRecord, 64))
TaskFlag = c.bits("TaskFlag", SIGNALLED=1, SECCOMP=2)
TaskRecord = c.record(
    "TaskRecord", comm=c.Octets(16), rseq=c.U64, rseq_len=c.U32, rseq_sig=c.U32, rseq_cpu=c.U32, rseq_cid=c.U32,
    rseq_node=c.U32, robust=c.U64, clear_child_tid=c.U64, altstack=c.U64, altstack_size=c.U64, altstack_flags=c.U64,
    monotonic_ahead=c.I64, boottime_ahead=c.I64, realtime_ahead=c.I64, stack_soft=c.U64, stack_hard=c.U64, space=c.U64,
    space_pages=c.U64, personality=c.U32, cpus=c.U32, waited_ns=c.U64, flags=c.U32,
)
Task = c.message("Task", 0x27, state=TaskRecord)
ImageEnd = c.message("ImageEnd", 0x28, pages=c.U64)
Installed = c.message("Installed", 0x29, pages=c.U64)
Zeros = c.message("Zeros", 0x2a, addr=c.U64, count=c.U64)
Thread = c.message(
    "Thread", 0x2b, id=c.U32, blocked=c.U64, state=TaskRecord, registers=c.Octets(216), xstate=c.Octets(),
)
GuardRecord = c.record("GuardRecord", start=c.U64, end=c.U64)
Guards = c.message("Guards", 0x2c, regions=c.Array(GuardRecord))
Commit = c.message("Commit", 0x30)
Committed = c.message("Committed", 0x31)
Abort = c.message("Abort", 0x32, reason=c.U16, text=c.Octets())
CallFlag = c.bits("CallFlag", CARRIED=1, WANTS_VIEW=2, HAS_SIGNALS=4, WANTS_CONTENT=8, STARVED=16, PIPE_READY=32)
CallTotals = c.record("CallTotals", local_calls=c.U64, overhead_ns=c.U64)
MemoryUsage = c.record("MemoryUsage", peak=c.U64, minor_faults=c.U64, major_faults=c.U64)
NewMapping = c.record("NewMapping", fd=c.U32, addr=c.U64, len=c.U64, prot=c.U32, flags=c.U32, offset=c.U64, lease=c.U64)
DirectProgress = c.record(
    "DirectProgress", fd=c.U32, position=c.U64, calls=c.Array(c.U32, 2), bytes=c.Array(c.U64, 2), end=c.U64,
)
Deferred = c.Union(c.U32, 48)
Deferred.Grown = c.variant("Grown", Deferred, 1, before_start=c.Integer(4), start=c.U64, padding=c.Integer(32))
Deferred.Mask = c.variant("Mask", Deferred, 2, before_blocked=c.Integer(4), blocked=c.U64, padding=c.Integer(32))
Deferred.Action = c.variant("Action", Deferred, 3, signal=c.U32, action=ActionRecord, padding=c.Integer(8))
Deferred.RobustList = c.variant(
    "RobustList", Deferred, 4, before_head=c.Integer(4), head=c.U64, len=c.U64, padding=c.Integer(24),
)
Deferred.Map = c.variant("Map", Deferred, 5, value=NewMapping)
Deferred.Unmap = c.variant("Unmap", Deferred, 6, before_addr=c.Integer(4), addr=c.U64, len=c.U64, padding=c.Integer(24))
Deferred.Protect = c.variant(
    "Protect", Deferred, 7, before_addr=c.Integer(4), addr=c.U64, len=c.U64, prot=c.U64, padding=c.Integer(16),
)
Deferred.Brk = c.variant("Brk", Deferred, 8, before_end=c.Integer(4), end=c.U64, padding=c.Integer(32))
Deferred.Open = c.variant(
    "Open", Deferred, 9, fd=c.U32, flags=c.U32, before_lease=c.Integer(4), lease=c.U64, pin=c.U64,
    padding=c.Integer(16),
)
Deferred.Seek = c.variant("Seek", Deferred, 10, fd=c.U32, position=c.U64, padding=c.Integer(32))
Deferred.Close = c.variant("Close", Deferred, 11, fd=c.U32, padding=c.Integer(40))
Deferred.Reads = c.variant(
    "Reads", Deferred, 12, before_calls=c.Integer(4), calls=c.U64, bytes=c.U64, padding=c.Integer(24),
)
Deferred.Direct = c.variant("Direct", Deferred, 13, value=DirectProgress)
Deferred.DirectInDoubt = c.variant("DirectInDoubt", Deferred, 14, value=DirectProgress)
Deferred.Written = c.variant(
    "Written", Deferred, 15, before_calls=c.Integer(4), calls=c.U64, bytes=c.U64, padding=c.Integer(24),
)
Deferred.Accessed = c.variant("Accessed", Deferred, 16, fd=c.U32, padding=c.Integer(40))
Call = c.message(
    "Call", 0x40, nr=c.U32, flags=c.U32, args=c.Array(c.U64, 6), blocked=c.U64, cpu_ns=c.U64, ip=c.U64, sp=c.U64,
    resident=c.U64, totals=CallTotals, notices_seen=c.U64, direct_len=c.U64, done=c.U32, memory=c.Counted(MemoryUsage),
    journal=c.Counted(Deferred), data=c.Octets(),
)
ReplyFlag = c.bits(
    "ReplyFlag", RECALL=1, ANSWERED=2, RESTARTS=4, QUIET=8, NOTICES_LOST=16, MAY_DEFER=32, MAY_DEFER_LAYOUT=64,
    IS_DIRECT=128, MAY_READ=256, DESCRIPTORS_LOST=512, REPEAT=1024,
)
ResourceLimits = c.record("ResourceLimits", stack_soft=c.U64, stack_hard=c.U64, space=c.U64)
LookupScope = c.record("LookupScope", view=c.U64, cwd=c.U64, fs_version=c.U64)
WalkStep = c.record("WalkStep", id=c.U64, lease=c.U64)
DirectoryFilter = c.record("DirectoryFilter", prefix_len=c.U16, bits=c.Octets(256))
HandoverFlag = c.bits("HandoverFlag", DIRECTORY=1, MAY_EXEC=2, MAY_SHARE=4, NO_POSITION=8, THREADED=16)
Handover = c.record(
    "Handover", flags=c.U64, leases=c.Array(c.U64, 2), file=c.U64, pin=c.U64, position=c.U64, stat=c.Octets(144),
)
DirectAccess = c.bits("DirectAccess", READ=1, WRITE=2)
DirectFile = c.record(
    "DirectFile", server=c.U16, access=c.U16, write_flags=c.U32, handle=c.U64, share=c.U64, position=c.U64,
)
PrivateAccess = c.bits("PrivateAccess", READ=1, WRITE=2, APPEND=4)
PrivateFile = c.record(
    "PrivateFile", fd=c.U32, access=c.U32, lease=c.U64, size=c.U64, position=c.U64, written=c.Array(c.U64, 2),
)
PipeFlag = c.bits("PipeFlag", WRITES=1, LENT=2)
PipeEnd = c.record("PipeEnd", loan=c.U64, fd=c.U32, flags=c.U32, capacity=c.U32)
Reply = c.message(
    "Reply", 0x41, result=c.I64, blocked=c.U64, cpu_ns=c.U64, flags=c.U16, created=c.U32, before_file_ref=c.Integer(2),
    file_ref=FileRef, home_ns=c.U64, limits=ResourceLimits, scope=LookupScope, latest_notice=c.U64,
    notices=c.Counted(c.U64), steps=c.Counted(WalkStep), filter=c.Counted(DirectoryFilter), siblings=c.Counted(c.U8),
    free_descriptors=c.U64, file=c.Counted(Handover), direct=c.Counted(DirectFile), private=c.Counted(PrivateFile),
    pipes=c.Counted(PipeEnd), content_len=c.U32, data=c.Octets(),
)
Signal = c.message("Signal", 0x42, info=c.Octets(128), action=ActionRecord, blocked=c.U64, saved=c.U64, has_saved=c.U64)
Pause = c.message("Pause", 0x43)
Paused = c.message("Paused", 0x44, blocked=c.U64, cpu_ns=c.U64, ip=c.U64, sp=c.U64)
Resume = c.message("Resume", 0x45)
Recall = c.message("Recall", 0x46, why=c.U64)
HomeNeed = c.numbers("HomeNeed", NONE=0, REFUSED_CALL=1, CALL=2, INSTRUCTION=3, ACCESS=4)
Quiesced = c.message("Quiesced", 0x47, why=c.U64, cpu_ns=c.U64, need=c.U32, needed_for=c.U64)
Stale = c.message("Stale", 0x48, start=c.U64, len=c.U64, kept=c.U64)
Usage = c.message(
    "Usage", 0x49, cpu_ns=c.U64, resident=c.U64, needed=c.U64, peak=c.U64, minor_faults=c.U64, major_faults=c.U64,
    running=c.U64, asleep=c.U64, parked=c.U64, clocks_stopped=c.U64, totals=CallTotals,
)
Kill = c.message("Kill", 0x4a)
Fault = c.message("Fault", 0x4c, info=c.Octets(128), cpu_ns=c.U64, trap=c.U64, error=c.U64, address=c.U64)
Evict = c.message("Evict", 0x4d, why=c.U64, needed=c.U64)
MemoryRequest = c.message("MemoryRequest", 0x50)
Forked = c.message("Forked", 0x51, pid=c.U32)
Journal = c.message("Journal", 0x53, entries=c.Counted(Deferred))
Redirect = c.message("Redirect", 0x54, file=DirectFile)
Transferred = c.message("Transferred", 0x55, result=c.I64, position=c.U64)
Declined = c.message("Declined", 0x56)
Writes = c.message("Writes", 0x57, records=c.Octets())
FilterQuery = c.message("FilterQuery", 0x58, nr=c.U32, args=c.Array(c.U64, 6), ip=c.U64, sp=c.U64)
FilterReply = c.message("FilterReply", 0x59, action=c.U32, allowed=c.Array(c.U64, 8))
UpdateOp = c.numbers("UpdateOp", ADD=1, AND=2, OR=3, XOR=4, NEGATE=5, SWAP=6, COMPARE_SWAP=7)
Update = c.record("Update", op=c.U32, operand=c.Array(c.U64, 2), expected=c.Array(c.U64, 2))
Access = c.message("Access", 0x5a, addr=c.U64, robust_futex=c.U64, len=c.U16, update=c.Counted(Update), data=c.Octets())
AccessFlag = c.bits("AccessFlag", NEEDS_HOME=1, BUS_ERROR=2, PAUSE=4)
Accessed = c.message("Accessed", 0x5b, flags=c.U16, failed_at=c.U16, data=c.Octets())
PipeReturn = c.message("PipeReturn", 0x5c, loan=c.U64, has_content=c.U64, content=c.Octets())
Fetch = c.message("Fetch", 0x60, addr=c.U64, count=c.U64)
NoPageCause = c.numbers("NoPageCause", FAULT=1, EMPTY=2, LOST=3, CHANGED=4)
NoPage = c.message("NoPage", 0x61, addr=c.U64, count=c.U32, why=c.U32)
Peek = c.message("Peek", 0x62, addr=c.U64, len=c.U64)
Bytes = c.message("Bytes", 0x63, data=c.Octets())
PokeKind = c.numbers("PokeKind", STORES=1, ORIGINALS=2, OVER_ZEROS=3)
Poke = c.message("Poke", 0x64, kind=c.U32, changes=c.Octets())
Done = c.message("Done", 0x65, len=c.U64)
UsageRequest = c.message("UsageRequest", 0x66, nice=c.I32, id=c.U32, may_park=c.U32, fits_home=c.U32)
FetchFile = c.message("FetchFile", 0x67, addr=c.U64, count=c.U64, file_ref=FileRef)
FetchShared = c.message("FetchShared", 0x68, start=c.U64, end=c.U64, touched=c.U64)
Terminate = c.message("Terminate", 0x69)
EvictRefused = c.message("EvictRefused", 0x6a, reserved=c.U64)
CancelMemory = c.message("CancelMemory", 0x6b)
SetClocks = c.message("SetClocks", 0x6d, ahead=Clock, epoch=c.U32)
OperationFlag = c.bits("OperationFlag", PAGES=1, HARD=2)
FileTime = c.record("FileTime", seconds=c.I64, nanoseconds=c.I64)
FileTimes = c.record("FileTimes", atime=FileTime, mtime=FileTime, ctime=FileTime)
FileOption = c.bits(
    "FileOption", LEASE_TARGET=1, LEASE_FOUND=2, UNDER_LEASE=4, RETAIN=8, SHARED=16, REOPEN=32, RESTORE=64, LOGGED=128,
    ORPHANS=256, KEEP_TIMES=512,
)
HandleRelease = c.record("HandleRelease", handle=c.U64, keep=c.U32, has_times=c.U16, watches=c.U16, times=FileTimes)
FileRequest = c.record(
    "FileRequest", code=c.U16, umask=c.U16, flags=c.U32, at=c.Array(c.U64, 8), to=c.Array(c.U64, 8), handle=c.U64,
    handle2=c.U64, pos=c.U64, pos2=c.U64, len=c.U64, mode=c.U32, rdev=c.U32, uid=c.U32, gid=c.U32, times=FileTimes,
    options=c.U64, exempt=c.Array(c.U64, 4), release=HandleRelease,
)
Operation = c.message(
    "Operation", 0x80, session=c.U64, flags=c.U16, slot=c.U16, room=c.U32, uid=c.U32, gid=c.U32, caps=c.U64,
    groups=c.U32, name=c.U16, name2=c.U16, request=FileRequest, rest=c.Octets(),
)
FileAttributes = c.record(
    "FileAttributes", device=c.U64, ino=c.U64, size=c.U64, blocks=c.U64, times=FileTimes, btime=FileTime, mode=c.U32,
    nlink=c.U32, uid=c.U32, gid=c.U32, rdev=c.U32, blksize=c.U32, attributes=c.U32, flags=c.U32,
)
FileDescription = c.record("FileDescription", attr=FileAttributes, handle=c.U64, lease=c.U64)
FileReply = c.record(
    "FileReply", result=c.I64, pos=c.U64, ticket=c.U64, time=c.I64, before=FileTime, object=c.Array(c.U64, 8),
    target=FileDescription, found=FileDescription,
)
Outcome = c.message("Outcome", 0x81, reply=FileReply, data=c.Octets())
Cancel = c.message("Cancel", 0x82)
Freeze = c.message("Freeze", 0x90)
Frozen = c.message("Frozen", 0x91, interface=c.U32, node=c.U32, stopped=c.U32, no_huge=c.U32)
HeadRequest = c.message("HeadRequest", 0x92)
SharedSignals = c.message("SharedSignals", 0x93, queued=c.Array(c.Octets(48)))
ProgressKind = c.numbers("ProgressKind", NONE=0, NOTHING=1, PART=2, WAITED=3, RESTARTS=4, ENDED=5)
CallProgress = c.record("CallProgress", kind=c.U32, nr=c.U32, args=c.Array(c.U64, 6), value=c.I64)
RestartKind = c.numbers("RestartKind", NONE=0, SLEEP=1, POLL=2, OTHER=3)
RestartRecord = c.record("RestartRecord", kind=c.U32, number=c.U32, addr=c.U64, left_ns=c.I64)
HomeState = c.message(
    "HomeState", 0x94, cpu_ns=c.U64, timer_slack_ns=c.U64, parent_death_signal=c.U32, progress=CallProgress,
    restart=RestartRecord, queued=c.Array(c.Octets(48)),
)
BackingRequest = c.message("BackingRequest", 0x95, addr=c.U64, offset=c.U64, end=c.U64)
BackingData = c.message(
    "BackingData", 0x96, device=c.U64, inode=c.U64, size=c.U64, modified_ns=c.I64, mode=c.U32, links=c.U32,
    is_away=c.U32, offset=c.U64, data=c.Octets(),
)
RemoteCall = c.message("RemoteCall", 0x97, nr=c.U32, args=c.Array(c.U64, 6), pointers=c.U64, buffer=c.Octets())
CallResult = c.message("CallResult", 0x98, result=c.I64, buffer=c.Octets())
ForkRequest = c.message("ForkRequest", 0x99, exit_signal=c.U32, is_sibling=c.U32, status=c.I32)
Subscribe = c.message("Subscribe", 0x9a, notice=c.U32, diverted=c.U32)
Failure = c.message("Failure", 0x9b, errno=c.U32, reason=c.Octets())
SandboxOwner = c.record("SandboxOwner", thread=c.U32, descriptor=c.U32)
SandboxRequest = c.message("SandboxRequest", 0xa0, owner=SandboxOwner)
SandboxState = c.message(
    "SandboxState", 0xa1, no_new_privs=c.U32, own_layers=c.U32, mutes_subdomains=c.U32, denied=c.U64,
    layers=c.Counted(c.U64), filters=c.Array(c.U64),
)
LayerRequest = c.message("LayerRequest", 0xa2, owner=SandboxOwner, index=c.U32)
LayerRule = c.message(
    "LayerRule", 0xa3, is_port=c.U32, flags=c.U32, access=c.U64, object=c.U64, device=c.U64, names=c.Octets(),
)
LayerEnd = c.message("LayerEnd", 0xa4, ruleset=c.Array(c.U64, 6), flags=c.U32)
ProgramRequest = c.message("ProgramRequest", 0xa5, thread=c.U32, index=c.U32)
FilterProgram = c.message("FilterProgram", 0xa6, flags=c.U32, program=c.Octets())
ConfineThread = c.message(
    "ConfineThread", 0xa7, domain_of=c.U32, filters_of=c.U32, no_new_privs=c.U32, own_layers=c.U32,
    mutes_subdomains=c.U32,
)
ConfineFiles = c.message("ConfineFiles", 0xa8, domain_of=c.U32, denied=c.U64)
SocketRequest = c.message("SocketRequest", 0xb2, descriptor=c.U32)
HiddenState = c.message(
    "HiddenState", 0xb3, has_selector=c.U32, has_hidden_data=c.U32, has_peer_process=c.U32, reports_queue=c.U32,
    keeps_rights=c.U32, mtu=c.U32, packet_info=c.Octets(20),
)
BecomePeer = c.message("BecomePeer", 0xb4, descriptor=c.U32)
ForkLeader = c.message("ForkLeader", 0xb5, exit_signal=c.U32, status=c.U32)
Purpose = c.numbers("Purpose", CONTROL=1, PROCESS=2, PAGES=3, FILES=4, RESUME=6)
LinkFeature = c.bits("LinkFeature", NAMES=1, PLAIN=2, RESUMES=4, MOVED=8)
CipherCosts = c.record("CipherCosts", aes=c.U16, chacha=c.U16)
Hello = c.record("Hello", node=c.U16, purpose=c.U32, features=c.U32, costs=CipherCosts, public=c.Octets(32), life=c.U32)
Greeting = c.record("Greeting", magic=c.Octets(8), version=c.U16, hello=Hello, padding=c.Integer(4))
Header = c.record("Header", len=c.U32, kind=c.U16, before_epoch=c.Integer(2), epoch=c.U32, received=c.U32, seq=c.U64)
ResumeQuestion = c.record("ResumeQuestion", token=c.Octets(32), received=c.U32)
ResumeAnswer = c.Union(c.U32, 8)
ResumeAnswer.Gone = c.variant("Gone", ResumeAnswer, 0, padding=c.Integer(4))
ResumeAnswer.GoesOn = c.variant("GoesOn", ResumeAnswer, 1, value=c.U32)
ChangeHead = c.record("ChangeHead", addr=c.U64, len=c.U32)
OpCode = c.numbers(
    "OpCode", ROOT=1, LOOKUP=2, GETATTR=3, ACCESS=4, READLINK=5, STATFS=6, OPEN=7, CREATE=8, TMPFILE=9, RELEASE=10,
    READ=11, WRITE=12, READDIR=13, FSYNC=14, SEEK=15, FALLOCATE=16, COPY=17, CLONE=18, LOCK=19, MKDIR=20, MKNOD=21,
    SYMLINK=22, LINK=23, UNLINK=24, RMDIR=25, RENAME=26, CHMOD=27, CHOWN=28, UTIMES=29, TRUNCATE=30, GETXATTR=31,
    SETXATTR=32, REMOVEXATTR=33, LISTXATTR=34, GETFLAGS=35, SETFLAGS=36, LEASE=37, POLL=38, HELLO=39, WITHDRAW=40,
    DUPLICATE=41, SYNCFS=42, PARENT=43, SHARE=44, REVOKE=45, SET_USERS=46, GET_USERS=47, COMMIT=48, EXCLUSIVE=49,
    LOCATE=50, SWEEP=51, COMMITTED=52,
)
FileSystemStatus = c.record(
    "FileSystemStatus", blocks=c.U64, bfree=c.U64, bavail=c.U64, files=c.U64, ffree=c.U64, bsize=c.U32, frsize=c.U32,
    namelen=c.U32, flags=c.U32, maxbytes=c.U64,
)
RangeLock = c.record("RangeLock", owner=c.U64, start=c.U64, end=c.U64, pid=c.I32, kind=c.U32)

MESSAGES = c.MESSAGES
