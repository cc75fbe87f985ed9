package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

const (
	members     = 50_000
	boards      = 500
	topics      = 40_000
	firstPosts  = 5 // per topic
	postLetters = 300
)

func postText(seed int64) string {
	return strings.Repeat(fmt.Sprintf("%09x ", seed*2654435761%(1<<36)), postLetters/10)
}

// forum has long strings, a sort key that changes often, and as many reads as writes. Nothing is tuned for it.
var forum = schema{
	name: "forum",
	tables: []table{
		{"member", "id name posts karma", members, func(i int64) []any { return []any{i, fmt.Sprint("member", i), 0, 0} }},
		{"topic", "id board title posts score active", topics, func(i int64) []any {
			return []any{i, i % boards, fmt.Sprint("Topic ", i), firstPosts, 0, time.Unix(1_700_000_000+i, 0)}
		}},
		{"post", "topic number author body", topics * firstPosts, func(i int64) []any {
			return []any{ref("topic", i%topics), i / topics, ref("member", i*7919%members), postText(i)}
		}},
	},
	workloads: []workload{{"mixed", visitForum, rowCount("post", "number")}},
	invariants: map[string][]statement{
		"posts minus the counters of topics":  {rowCount("post", "number"), total(-1, "topic", "posts")},
		"posts minus the counters of members": {rowCount("post", "number"), total(-1, "member", "posts")},
		"scores minus karma":                  {total(1, "topic", "score"), total(-1, "member", "karma")},
	},
}

var activeTopics = statement{
	`[:find ?active ?id ?title ?posts :in $ ?board
	  :where [?t :topic/board ?board] [?t :topic/active ?active] [?t :topic/id ?id] [?t :topic/title ?title]
	         [?t :topic/posts ?posts]
	  :order-by ?active :desc :limit 15]`,
	"select active, id, title, posts from topic where board = $1 order by active desc limit 15",
}

var postsOfTopic = statement{
	`[:find ?number ?name ?body :in $ ?id
	  :where [?t :topic/id ?id] [?p :post/topic ?t] [?p :post/number ?number] [?p :post/body ?body]
	         [?p :post/author ?m] [?m :member/name ?name]
	  :order-by ?number :limit 20]`,
	"select number, name, body from post join member m on m.id = author where topic = $1 order by number limit 20",
}

var memberByName = statement{
	"[:find ?posts ?karma :in $ ?name :where [?m :member/name ?name] [?m :member/posts ?posts] [?m :member/karma ?karma]]",
	"select posts, karma from member where name = $1",
}

func visitForum(s session, r *rand.Rand) int64 {
	member, topic := r.Int64N(members), r.Int64N(topics)
	switch percent := r.IntN(100); {
	case percent < 25:
		s.call("reply", topic, member, postText(r.Int64N(1<<30)), time.Now())
		return 1
	case percent < 50:
		s.call("upvote", topic)
	case percent < 75:
		s.query(postsOfTopic, topic)
	case percent < 85:
		s.query(activeTopics, topic%boards)
	default:
		s.query(memberByName, fmt.Sprint("member", member))
	}
	return 0
}
